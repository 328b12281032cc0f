package source

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// orders returns a source with a snapshot, a transaction in two batches, a statement and a sync event.
func orders() *counter {
	table := &record.Table{Database: "shop", Name: "订单", Columns: []record.Column{{Name: "id"}}}
	values := []any{
		&connectors.TableEvent{Kind: connectors.TableReloadBegun, Table: table},
		&record.ChangeEvent{Table: table, Op: record.OpRead, Source: record.Source{Snapshot: true}},
		&record.ChangeEvent{Table: table, Op: record.OpCreate},
		&record.ChangeEvent{Table: table, Op: record.OpDelete},
		&record.ChangeEvent{Table: table, Op: record.OpDDL},
		&connectors.TableEvent{Kind: connectors.StreamSynced},
	}
	return &counter{
		topic: "orders", widths: [][]int{{1, 1, 1}, {1}, {1, 1}}, within: []bool{true, false, false},
		each: func(r *record.Record) { r.Value, values = values[0], values[1:] },
	}
}

// toOperation is a transform that replaces a change by the name of its operation.
func toOperation(r *record.Record) (bool, error) {
	r.Key, r.Value = nil, r.Value.(*record.ChangeEvent).Op.String()
	return true, nil
}

func (b bench) summary(t *testing.T, topic string) (lines []string) {
	t.Helper()
	b.each(t, topic, func(m kafka.Fetched) {
		label, _ := tableevent.StreamOf(&m)
		text := string(m.Value)
		switch {
		case tableevent.IsCommit(&m):
			text = "commit"
		case tableevent.Is(&m):
			e, err := tableevent.Decode(&m)
			if err != nil {
				t.Fatal(err)
			}
			if text = string(e.Kind); e.Sample != nil {
				text += fmt.Sprintf(" %s approximate=%v", e.Sample.Value, e.Approximate)
			}
		case tableevent.Has(m.Headers, SnapshotHeader):
			text += " snapshot"
		}
		lines = append(lines, strings.TrimSpace(label.Topic+" "+label.Table+" "+text))
	})
	return lines
}

// upper is a function that sends values in upper case and without headers to another topic. It drops one value.
type upper struct {
	away
	samples bool
	drops   string
}

func (u upper) TakesSamples() bool { return u.samples }

func (u upper) Apply(_ context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	for i, m := range in {
		if m.Value == nil || tableevent.Has(m.Headers, tableevent.StreamHeader) ||
			!u.samples && tableevent.Has(m.Headers, tableevent.SampleMark) {
			return nil, fmt.Errorf("the function got %v", m)
		}
		if out[i].Action = pipe.Drop; string(m.Value) != u.drops {
			made := kafka.Message{Topic: m.Topic + "2", Value: []byte(strings.ToUpper(string(m.Value)))}
			out[i] = pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{made}}
		}
	}
	return out, nil
}

func TestStreamTopic(t *testing.T) {
	const own, moved = "orders shop.订单 ", "orders2 shop.订单 "
	for name, c := range map[string]struct {
		function      pipe.Function
		stream, topic string
		want          []string
	}{
		"no function": {nil, "all", "all", []string{
			own + "reload-begun create approximate=false", own + "read snapshot", own + "create", own + "delete",
			"commit", "synced",
		}},
		"statements keep their topic": {nil, "all", "orders", []string{"ddl"}},
		"function drops the last row": {upper{samples: true, drops: "delete"}, "all", "all", []string{
			moved + "reload-begun CREATE approximate=false", moved + "READ snapshot", moved + "CREATE", "commit", "synced",
		}},
		"function drops the sample": {upper{samples: true, drops: "create"}, "all", "all", []string{
			own + "reload-begun create approximate=true", moved + "READ snapshot", moved + "DELETE", "commit", "synced",
		}},
		"function takes no samples": {upper{drops: "delete"}, "all", "all", []string{
			own + "reload-begun create approximate=true", moved + "READ snapshot", moved + "CREATE", "commit", "synced",
		}},
		"function without a stream": {upper{samples: true}, "", "orders2", []string{
			"reload-begun CREATE approximate=false", "READ", "CREATE", "DELETE", "DDL",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			if c.function != nil {
				b.function = &pipe.Options{Plan: pipe.Plan{
					Scale: pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second},
					Open:  func(context.Context) (pipe.Function, error) { return c.function, nil },
				}}
			}
			s := runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20, Stream: c.stream, Transform: toOperation}
			if err := b.run(t, orders(), s); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(c.want, b.summary(t, c.topic)); diff != "" {
				t.Error(diff)
			}
		})
	}
}
