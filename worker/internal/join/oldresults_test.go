package join

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

func TestOldResults(t *testing.T) {
	t.Parallel()
	orders := regexp.MustCompile("orders")
	part := Part{
		Name: "p", Table: regexp.MustCompile("parts"), RootOn: []string{"id"}, On: []string{"id"}, Columns: []string{"n"},
	}
	checkOldResults(t, "orders", "1 1 insert {}; 2 2 update {id:1,n:1,p_n:0}; 3 3 update {id:1,n:1,p_n:2}; "+
		"4 4 delete {id:1,n:3,p_n:2}", func(d runner.Deps, tx Transaction) (pipe.Operator, error) {
		return New(d, tx, orders, []Part{part})
	})
	checkOldResults(t, "totals", "1 1 insert {}; 3 3 update {group_key:1,id:1,row_count:1,sum_n:1}; "+
		"4 4 delete {group_key:1,id:1,row_count:1,sum_n:3}", func(d runner.Deps, tx Transaction) (pipe.Operator, error) {
		return NewAggregate(d, tx, Aggregate{Table: orders, By: part.On, Sum: []string{"n"}, Into: "totals"})
	})
}

// The root's load ends before that of its part begins.
func TestLoadOfRequiredPartInserts(t *testing.T) {
	t.Parallel()
	for required, want := range map[bool]string{true: "insert update", false: "insert update update"} {
		part := Part{
			Name: "p", Table: regexp.MustCompile("parts"), RootOn: []string{"n"}, On: []string{"n"}, List: true,
			Required: required,
		}
		s, tx := &stream{t: t}, &step{state: map[string][]byte{}}
		tx.open = func(runner.Deps, Transaction) (pipe.Operator, error) {
			d := runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: &runner.Progress{}}
			return New(d, tx, regexp.MustCompile("orders"), []Part{part})
		}
		for id, name := range []string{"orders", "parts", "parts"} {
			s.process(tx, &kafka.Fetched{
				Offset: int64(id), Value: fmt.Appendf(nil, `{"type":"INSERT","database":"d","table":%q,"pkNames":["id"],`+
					`"mysqlType":{"id":"int","n":"int"},"data":[{"id":"%d","n":"7"}]}`, name, id),
				Headers: []kafka.Header{
					{Key: tableevent.SnapshotHeader, Value: []byte("true")},
					tableevent.Label{Topic: "d." + name, Table: "d." + name}.Header(),
				},
			})
			s.must(tx.operator.Flush(t.Context()))
		}
		codec, _ := change.NewCodec(convert.Config{})
		var ops []string
		for _, m := range tx.out {
			decoded, err := codec.Decode(&kafka.Fetched{Value: m.Value, Headers: m.Headers})
			s.must(err)
			if len(decoded.Changes) > 0 && decoded.Changes[0].Table.Name == "orders" {
				ops = append(ops, fmt.Sprint(decoded.Changes[0].Op))
			}
		}
		if got := strings.Join(ops, " "); got != want {
			t.Errorf("with Required %t, the results are %q, want %q", required, got, want)
		}
	}
}

// checkOldResults compares the transaction, context, operation and old row of a table's results.
func checkOldResults(t *testing.T, table, want string, open func(runner.Deps, Transaction) (pipe.Operator, error)) {
	s, tx := &stream{t: t}, &step{state: map[string][]byte{}}
	tx.open = func(runner.Deps, Transaction) (pipe.Operator, error) {
		config := map[string]string{transform.OldRows: ".*"}
		return open(runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: &runner.Progress{}, Config: config}, tx)
	}
	for n, text := range []string{"INSERT parts", "INSERT orders", "UPDATE parts", "UPDATE orders", "DELETE orders"} {
		op, name, _ := strings.Cut(text, " ")
		s.process(tx, &kafka.Fetched{
			Offset: int64(n), Value: fmt.Appendf(nil, `{"type":%q,"database":"d","table":%q,"pkNames":["id"],`+
				`"mysqlType":{"id":"int","n":"int"},"data":[{"id":"1","n":"%d"}]}`, op, name, n),
			Headers: []kafka.Header{
				{Key: tableevent.TransactionHeader, Value: fmt.Append(nil, n)},
				{Key: tableevent.ContextHeader, Value: fmt.Append(nil, n)},
				tableevent.Label{Topic: "d." + name, Table: "d." + name}.Header(),
			},
		})
	}
	s.must(tx.operator.Flush(t.Context()))
	codec, _ := change.NewCodec(convert.Config{})
	var lines []string
	for _, m := range tx.out {
		decoded, err := codec.Decode(&kafka.Fetched{Value: m.Value, Headers: m.Headers})
		s.must(err)
		if c := &decoded.Changes[0]; c.Table.Name == table {
			id, _ := c.Transaction()
			lines = append(lines, fmt.Sprintf("%s %s %s %s", id, c.Context(), c.Op, c.Old().Row.AppendJSON(nil)))
		}
	}
	if got := strings.ReplaceAll(strings.Join(lines, "; "), `"`, ""); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
