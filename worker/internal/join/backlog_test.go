package join

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// newEventStream has steps with an empty state before a reader of changes.
func newEventStream(t *testing.T, table, column string, crashAt int, steps ...step) *stream {
	codec, err := change.NewCodec(convert.Config{})
	s := &stream{
		t: t, codec: codec, table: table, column: column, crashAt: crashAt, reloads: map[string]int{},
		copies: map[string]*copyOf{"a": {rows: map[string]string{}}, "b": {rows: map[string]string{}}},
	}
	s.must(err)
	for _, one := range steps {
		open := func(d runner.Deps, tx Transaction) (pipe.Operator, error) {
			d.Pipeline, d.Config = "p", map[string]string{connectors.OldRowsKey: ".*"}
			return one.open(d, tx)
		}
		s.steps = append(s.steps, &step{state: map[string][]byte{}, open: open})
	}
	return s
}

// log sends a change in its own transaction. old is a JSON list or null.
func (s *stream) log(op, table string, id, value int, old string) {
	s.send(kafka.Message{
		Value: fmt.Appendf(nil, `{"type":%q,"database":"","table":%q,"pkNames":["id"],"old":%s,`+
			`"mysqlType":{"id":"int","val":"int"},"data":[{"id":"%d","val":"%d"}]}`, op, table, old, id, value),
		Headers: []kafka.Header{
			{Key: tableevent.TransactionHeader, Value: fmt.Append(nil, s.steps[0].offset)},
			tableevent.Label{Topic: table, Table: table}.Header(),
		},
	}, tableevent.Commit(""))
}

func (s *stream) expectEvents(want string) {
	s.t.Helper()
	if got := strings.Join(s.copies["a"].events, "; "); got != want {
		s.t.Fatalf("with a crash at %d\ngot  %s\nwant %s", s.crashAt, got, want)
	}
}

func TestChangesWaitForTheFirstLoad(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		table, column, events, rows string
		steps                       []step
	}{
		{"orders", "part_val", "delete 7>7; update 5>5; update 5>7; insert >7", "3=7", []step{joining(false)}},
		{"totals", "sum_val", "update 2>1; update 1>2; delete 4>4; update 2>3", "1=3", []step{summing("val")}},
		{
			"totals", "sum_part_val", "update 14>7; update 7>12; delete 5>5; update 12>14; update 14>21", "1=21",
			[]step{joining(false), summing("part_val")},
		},
	} {
		for crashAt := range 8 {
			s := newEventStream(t, c.table, c.column, crashAt, c.steps...)
			s.log("DELETE", "orders", 3, 1, "null")
			s.log("UPDATE", "orders", 0, 1, `[{"val":"4"}]`)
			s.log("UPDATE", "parts", 0, 7, `[{"val":"5"}]`)
			s.log("INSERT", "orders", 2, 1, "null")
			s.expectEvents("")
			s.reload("orders", terms{}, 3, 1)
			s.reload("parts", terms{}, 4, 7)
			s.expectEvents(c.events)
			s.expect(c.rows, c.rows)
		}
	}
}

func TestSyncEndsTheWaitForALoad(t *testing.T) {
	t.Parallel()
	s := newEventStream(t, "orders", "val", 0, joining(false))
	s.log("UPDATE", "orders", 0, 1, "null")
	s.reload("orders", terms{}, 1, 1)
	s.log("INSERT", "parts", 9, 1, "null")
	s.expectEvents("")
	s.event(connectors.StreamSynced, "", terms{})
	s.log("UPDATE", "orders", 0, 2, "null")
	s.expectEvents("update >1; update 1>2")
}
