package transform

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	millrace "github.com/millrace/millrace/sdk/go"
	"github.com/millrace/millrace/worker/pipe"
)

// failWithContext describes a transaction that has a context in its error.
func failWithContext(_ context.Context, t millrace.Transaction) error {
	if t.Context == nil {
		return nil
	}
	text := fmt.Sprintf("%s %d %s", t.ID, t.CommitTime.Unix(), t.Context["user"])
	for _, c := range t.Changes {
		text += fmt.Sprintf(" %s%v%v", c.Op, c.Row["id"], cmp.Or(c.Context["user"], "-"))
	}
	return errors.New(text)
}

// transactionOf has a delete for each user. One without a user has no context.
func transactionOf(id string, users ...string) kafka.Fetched {
	var t pipe.SourceTransaction
	for i, user := range users {
		m := kafka.Fetched{Topic: "t", Headers: []kafka.Header{{Key: tableevent.TransactionHeader, Value: []byte(id)}}}
		m.Value = fmt.Appendf(nil, `{"data":[{"id":"%d"}],"database":"d","es":7000,"isDdl":false,"mysqlType":{"id":"int"},`+
			`"pkNames":["id"],"sqlType":{"id":4},"table":"t","type":"DELETE"}`, i)
		if user != "" {
			m.Headers = append(m.Headers, kafka.Header{Key: tableevent.ContextHeader, Value: []byte(`{"user":"` + user + `"}`)})
		}
		t.Changes = append(t.Changes, m)
	}
	return t.Message("stream")
}

func TestTransactionFunctions(t *testing.T) {
	t.Parallel()
	for language, file := range map[string]string{"go": "", "python": "transactions.py", "node": "transactions.mjs"} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			o := options(t, "")
			if file != "" {
				o = interpreted(t, language, file)
			} else {
				f := millrace.Function{Name: "transactions", OnTransaction: failWithContext}
				o.Command, o.Addresses = nil, []string{serveAt(t, &millrace.Server{Function: f})}
				if broken, _ := conform(t, Conformance{Options: o}); len(broken) > 0 {
					t.Errorf("broken rules: %v", broken)
				}
				if _, err := Open(t.Context(), o); !errors.Is(err, errRefused) {
					t.Errorf("without per: %v", err)
				}
			}
			o.Destination, o.Transactions = true, true
			unreadable := transactionOf("d", "ann", "ann")
			pipe.TransactionIn(&unreadable).Changes[1].Value = []byte("[")
			out, err := opened(t, opener(o)).Apply(t.Context(), []kafka.Fetched{
				transactionOf("a", "", ""), unreadable, transactionOf("b", "ann", "", "bob"), transactionOf("c", ""),
			})
			if err != nil {
				t.Fatal(err)
			}
			if out[0].Action != pipe.Keep || out[3].Action != pipe.Keep {
				t.Errorf("the neighbours of failed transactions have %+v and %+v", out[0], out[3])
			}
			if out[1].Action != pipe.Fail || strings.Contains(out[1].Reason, "delete0") {
				t.Errorf("a transaction with an unreadable change has %+v", out[1])
			}
			if want := "b 7 bob delete0ann delete1- delete2bob"; !strings.HasSuffix(out[2].Reason, want) {
				t.Errorf("the handler has got %q, want %q", out[2].Reason, want)
			}
		})
	}
}
