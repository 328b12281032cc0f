package transform

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// loadedRows returns a group whose rows have the IDs from 1 to n.
func loadedRows(n int) kafka.Fetched {
	rows := make([]string, n)
	for i := range rows {
		rows[i] = fmt.Sprintf(`{"id":"%d","note":"a},{\"b"}`, i+1)
	}
	m := kafka.Fetched{Topic: "shop.orders", Unwrapped: true}
	m.Headers = []kafka.Header{{Key: tableevent.SnapshotHeader, Value: []byte("true")}}
	m.Value = fmt.Appendf(nil, `{"type":"INSERT","isDdl":false,"database":"shop","table":"orders","pkNames":["id"],`+
		`"mysqlType":{"id":"int","note":"text"},"data":[%s]}`, strings.Join(rows, ","))
	return m
}

func TestMappingKeepsRowsGrouped(t *testing.T) {
	t.Parallel()
	f := rowMapping(t, convert.Config{}, `row.id % 2 == 0 ? drop : row.with({"twice": row.id * 2})`)
	out, err := f.Apply(t.Context(), []kafka.Fetched{loadedRows(5)})
	if err != nil || len(out[0].Records) != 1 {
		t.Fatalf("%+v, %v", out, err)
	}
	value := out[0].Records[0].Value
	if n := change.CountRows(value, nil); n != 3 {
		t.Errorf("%d rows in %s", n, value)
	}
	hasInOrder(t, string(value), `"id":"1"`, `a},{\"b`, `"twice":"2"`, `"twice":"6"`, `"twice":"10"`)
}

func TestGroupFailsWithItsRow(t *testing.T) {
	t.Parallel()
	f := rowMapping(t, convert.Config{}, `row.with({"share": 6 / (row.id - 3)})`)
	out, err := f.Apply(t.Context(), []kafka.Fetched{loadedRows(5), loadedRows(2)})
	if err != nil || out[0].Action != pipe.Fail || len(out[0].Records) > 0 || !strings.Contains(out[0].Key, "3") {
		t.Fatalf("%+v, %v", out, err)
	}
	if len(out[1].Records) != 1 || change.CountRows(out[1].Records[0].Value, nil) != 2 {
		t.Errorf("the next group gives %+v", out[1])
	}
}

func TestOnlyFastHandlersGetGroups(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		changes *changeCaller
		rowTime time.Duration
		calls   string
	}{
		"raw":        {nil, time.Microsecond, "[40]"},
		"first call": {&changeCaller{}, 0, "[16 16 8]"},
		"slow":       {&changeCaller{}, 40 * time.Millisecond, "[25 15]"},
		"fast":       {&changeCaller{}, time.Microsecond, "[1]"},
	} {
		f := &Function{}
		f.sessions.current.Store(&session{changes: x.changes, recordsMax: 500})
		f.noteSpeed(runner.Call{In: probeRows, Busy: probeRows * x.rowTime})
		if x.rowTime == 0 {
			f.rowTime.Store(0)
		}
		var calls []int
		keep := func(_ context.Context, in []kafka.Fetched) (out []pipe.Outcome, _ error) {
			calls = append(calls, len(in))
			for _, m := range in {
				if m.Key == nil && change.CountRows(m.Value, nil) == 1 {
					return nil, errors.New("a single row has no key")
				}
				out = append(out, pipe.Outcome{Action: pipe.Keep})
			}
			return out, nil
		}
		in := []kafka.Fetched{loadedRows(40)}
		out, err := f.applyGroups(t.Context(), in, keep)
		if err != nil || fmt.Sprint(calls) != x.calls {
			t.Fatalf("%s: calls of %v messages, want %s: %v", name, calls, x.calls, err)
		}
		rows := 0
		for _, m := range pipe.Made(&in[0], &out[0]) {
			rows += change.CountRows(m.Value, nil)
		}
		if rows != 40 {
			t.Errorf("%s: %d rows pass", name, rows)
		}
	}
}
