package transform

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	millrace "github.com/millrace/millrace/sdk/go"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// The function replaces email and removes phone. For all that the worker knows, it may also mask some values of a.
func TestFunctionFailsAtRenameOfMaskedColumn(t *testing.T) {
	var upper atomic.Bool // the function changes the renamed column, but does not mask it
	function, o := goChanges(), options(t, "")
	handle := function.OnChange
	function.State = false
	function.OnChange = func(ctx context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
		if upper.Load() {
			c.Row.Replace("b", "CLEAR")
		}
		return handle(ctx, c)
	}
	o.Command, o.Addresses = nil, []string{serveAt(t, &millrace.Server{Function: function})}
	probe := func(column string) (p tableevent.Probe) {
		p.Value = fmt.Appendf(nil, `{"type":"INSERT","database":"shop","table":"people","es":7,"pkNames":["id"],`+
			`"mysqlType":{"id":"int",%q:"text"},"data":[{"id":"1",%[1]q:"clear"}]}`, column)
		return p
	}
	for _, x := range [][3]string{
		{"email", "*", "in place of email"},
		{"phone", "", "in place of phone"},
		{"a", "people", "add people.b to function.renames.accepted"},
		{"a", "people.b", "<nil>"},
		{"email", "upper", "add people.b to function.renames.accepted"},
	} {
		upper.Store(x[1] == "upper")
		old, want := x[0], x[2]
		o.Renames = x[1:2]
		plan := pipe.Plan{Scale: pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second}, Open: opener(o)}
		e := tableevent.Event{Rename: &tableevent.Rename{
			Former: tableevent.Former{Schema: "shop", Name: "people", Columns: map[string][]string{"b": {old}}},
			Before: probe(old), After: probe("b"),
		}}
		e.Kind, e.Name = connectors.TableDescribed, "shop.people"
		headers, err := e.Encode()
		if err != nil {
			t.Fatal(err)
		}
		d := runner.Deps{Progress: runner.NewProgress(), Logger: slog.New(slog.DiscardHandler)}
		step, err := pipe.NewInline(t.Context(), d, &pipe.Options{Plan: plan})
		if err != nil {
			t.Fatal(err)
		}
		_, err = step.Apply(t.Context(), []kafka.Fetched{{Topic: e.Name, Headers: headers}})
		if step.Close(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("rename of %s: got %v, want %s", old, err, want)
		}
	}
}
