package source

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// A task learns the places at which a consumer finds its records. Dropped and rejected records have none.
func TestWritten(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"numbers", "elsewhere"} {
		b := newBench(t)
		if topic == "elsewhere" {
			open := func(context.Context) (pipe.Function, error) { return route{}, nil }
			scale := pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second}
			b.function = &pipe.Options{Plan: pipe.Plan{Scale: scale, Open: open}}
		}
		s := runner.Settings{MaxRecords: 3, MaxBytes: 4 << 20, Dead: deadletter.Policy{TolerateAll: true, Topic: "dead"}}
		s.Transform = func(r *record.Record) (bool, error) {
			if r.Key == "5" {
				return false, context.Canceled
			}
			return r.Key != "2", nil
		}
		var got []connectors.Written
		task := &counter{
			topic: "numbers", widths: [][]int{{1, 1, 600_000, 600_000}, {1, 1}, {}, {1}}, // two record batches at first
			places: func(w []connectors.Written) { got = append(got, w...) },
		}
		if err := b.run(t, task, s); err != nil {
			t.Fatal(err)
		}
		want := make([]connectors.Written, 7)
		b.each(t, topic, func(m kafka.Fetched) {
			want[strings.IndexByte("1234567", m.Value[0])] = connectors.Written{
				Topic: m.Topic, Partition: m.Partition,
				Offset: m.Offset, TimestampMS: m.TimestampMS,
			}
		})
		if !slices.Equal(got, want) || want[6].Offset < 4 {
			t.Errorf("the task was told\n%v\nthe topic has\n%v", got, want)
		}
	}
}
