package transform

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/logring"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// canalMessage returns a message of table (id, do). headers are pairs of keys and values.
func canalMessage(table, op, rows string, headers ...string) kafka.Fetched {
	m := message(table, `{"id":1}`, fmt.Sprintf(`{"type":%q,"database":"shop","table":%q,"es":7000,"pkNames":["id"],`+
		`"mysqlType":{"id":"int","do":"text"},%s}`, op, table, rows))
	for i := 0; i < len(headers); i += 2 {
		m.Headers = append(m.Headers, kafka.Header{Key: headers[i], Value: []byte(headers[i+1])})
	}
	return m
}

// describedBy returns a table event with a sample.
func describedBy(t *testing.T, sample kafka.Fetched) kafka.Fetched {
	t.Helper()
	e := tableevent.Event{
		Sample: &tableevent.Sample{Key: sample.Key, Value: sample.Value},
		Kind:   connectors.TableDescribed,
	}
	headers, err := e.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return kafka.Fetched{Topic: sample.Topic, Headers: headers}
}

func applyToRows(t *testing.T, f pipe.Function, in ...kafka.Fetched) []pipe.Outcome {
	t.Helper()
	out, err := pipe.ApplyToRows(t.Context(), f, in)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

const oneRow = `"data":[{"id":"1","do":"x"}]`

// checkOrigins needs a handler that writes origin, snapshot, transaction, commit time and changed
// columns into the rows of table origins.
func checkOrigins(t *testing.T, f pipe.Function) {
	const snapshot, txn = tableevent.SnapshotHeader, tableevent.TransactionHeader
	hasInOrder(t, results(t, f,
		canalMessage("origins", "UPDATE", oneRow+`,"old":[{"do":"w"}]`, txn, "42"),
		canalMessage("origins", "UPDATE", oneRow+`,"old":[{}]`, txn, "43", tableevent.ChangedHeader, "*"),
		canalMessage("origins", "INSERT", oneRow, snapshot, "true"),
		canalMessage("origins", "INSERT", oneRow, snapshot, "true", tableevent.ReloadHeader, "true"),
		canalMessage("origins", "INSERT", oneRow, tableevent.SampleMark, "true"),
	), `"log false 42 7 do"`, `"log false 43 7 do"`, `"load true  0 id,do"`, `"reload true  0 id,do"`, `"load true`)
}

// checkFailures needs a handler that fails the rows of table counted with do=fail.
func checkFailures(t *testing.T, f pipe.Function, usage *runner.Usage) {
	before := usage.Message().RecordErrors
	applyToRows(t, f, describedBy(t, canalMessage("counted", "INSERT", `"data":[{"id":"1","do":"fail"}]`)))
	if n := usage.Message().RecordErrors - before; n != 0 {
		t.Errorf("a rejected sample counts as %d failures", n)
	}
	out := applyToRows(t, f, canalMessage("counted", "INSERT", `"data":[{"id":"7","do":""},{"id":"8","do":"panic"}]`))
	if o := out[0]; o.Key != "id=8" || !strings.Contains(o.Trace, "changes") || strings.Contains(o.Reason, "\n") {
		t.Errorf("the failure is %+v", o)
	}
}

// checkOneTrace follows checkFailures. The function's output must have only the real row's failure.
func checkOneTrace(t *testing.T, log *logring.Ring) {
	var traces []string
	testkit.Eventually(t, ample, "the trace", func() error {
		traces = nil
		for _, line := range log.Lines("c") {
			if strings.Contains(line.Text, "testdata/changes") {
				traces = append(traces, line.Text)
			}
		}
		if len(traces) == 0 {
			return errors.New("the log has none")
		}
		return nil
	})
	if !strings.Contains(traces[0], "Error: panic") {
		t.Errorf("the first trace is not that of the real row: %s", traces[0])
	}
}

// checkDestination needs the same handler, which also returns nonsense for table odd.
func checkDestination(t *testing.T, o Options) {
	o.Destination = true
	const failing = `"data":[{"id":"1","do":"fail"}]`
	out := applyToRows(t, opened(t, opener(o)),
		describedBy(t, canalMessage("counted", "INSERT", failing)), canalMessage("odd", "INSERT", oneRow),
		canalMessage("renamed", "INSERT", oneRow), canalMessage("counted", "DELETE", failing))
	for i, want := range []pipe.Action{pipe.Keep, pipe.Keep, pipe.Keep, pipe.Fail} {
		if out[i].Action != want {
			t.Errorf("outcome %d is %+v", i, out[i])
		}
	}
}

func TestOriginsInMappings(t *testing.T) {
	t.Parallel()
	checkOrigins(t, rowMapping(t, convert.Config{}, `row.with({'do': [origin, string(snapshot), transaction,
		commit_time == null ? '0' : string(int(commit_time)),
		op == 'update' && !has(before.do) ? 'do' : changed.join(',')].join(' ')})`))
	update := canalMessage("t", "UPDATE", oneRow+`,"old":[{"do":"w"}]`)
	if got := results(t, rowMapping(t, convert.Config{}, `'other' in changed`), update); got != "\n" {
		t.Errorf("a filter on changed columns makes %s of an update", got)
	}
}

func TestFailuresHaveKeys(t *testing.T) {
	t.Parallel()
	row, raw := message("t", `{"b":"x","a":1}`, `{"a":1,"b":"x"}`), message("t", `{"b":"x","a":1}`, "no row")
	for _, text := range []string{`row.nix`, `value.nix`} {
		for _, o := range applyToRows(t, rowMapping(t, convert.Config{}, text), row, raw) {
			if o.Action != pipe.Fail || o.Key != "a=1, b=x" {
				t.Errorf("%s: %+v", text, o)
			}
		}
	}
}

func TestOtherHandlersAsDestinations(t *testing.T) {
	t.Parallel()
	events, raw := interpreted(t, "python", "-mmillrace.handler", "index.kafka"), interpreted(t, "python", "raw.py")
	events.Event, events.MaxRecords = spec.EventLambda, 1
	good := message("people", `{"id":1}`, `{"id":1,"name":"ann"}`)
	bad := message("people", `{"id":2}`, `{"id":2,"name":"bad"}`)
	bad.Part, bad.LogPosition = 3, 255
	for _, o := range []Options{events, raw} {
		o.Destination = true
		out := applyToRows(t, opened(t, opener(o)), describedBy(t, bad), good, bad)
		if out[0].Action != pipe.Keep || out[1].Action != pipe.Keep || out[2].Key != "id=2" ||
			!strings.Contains(out[2].Reason, "bad in shop.people-0@0:ff-3") {
			t.Errorf("%v: %+v", o.Command, out)
		}
	}
}
