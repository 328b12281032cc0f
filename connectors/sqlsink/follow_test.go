package sqlsink

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A partition may be any number of records ahead of another. The result must be the same for each lead, also if the
// task restarts after each record.
func TestReloadWithAPartitionAhead(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		table := tableOf("reloaded", "id", "int", "v", "int")
		type step struct {
			kind   connectors.TableEventKind // empty: a row
			reload string
			id     int64
		}
		steps := func(old, found, later int64) []step {
			return []step{
				{id: old},
				{id: found},
				{kind: connectors.TableReloadBegun, reload: "r"},
				{id: found},
				{kind: connectors.TableReloadEnded, reload: "r"},
				{kind: connectors.TableDescribed},
				{id: later},
			}
		}
		todo := [][]step{steps(1, 10, 100), steps(2, 20, 200)}
		partitions := []connectors.TopicPartition{{Topic: "t"}, {Topic: "t", Partition: 1}}
		epoch, offsets := uint64(0), make([]int64, 2)
		apply := func(partition int32, one step) {
			epoch++
			k := &task{}
			defer k.Close()
			err := k.Open(t.Context(), connectors.TaskContext{
				Connector: "c", Epoch: epoch, Config: map[string]string{URL: s.url, TruncateEnabled: "true"},
				Logger: slog.New(slog.DiscardHandler),
			})
			if err == nil { // so the task of the second partition starts after the reload has begun
				_, err = k.Offsets(t.Context(), partitions[partition:partition+1])
			}
			r := record.Record{
				Topic: "t", Partition: partition, Offset: offsets[partition],
				Value: event(record.OpCreate, table, record.Int(one.id), record.Int(0)),
			}
			offsets[partition]++
			var found *connectors.Finding
			switch {
			case err != nil:
			case one.kind != "":
				e := connectors.TableEvent{Kind: one.kind, Reload: one.reload, Name: "d.reloaded", Partitions: 2}
				found, err = k.FollowTable(t.Context(), e, &r)
			default:
				if err = k.Put(t.Context(), []record.Record{r}); err == nil {
					err = k.Flush(t.Context())
				}
			}
			if err != nil || found != nil {
				t.Fatalf("%+v: %v, %v", one, found, err)
			}
		}
		for _, lead := range []int{3, len(todo[0])} {
			for i, one := range slices.Concat(todo[0][:lead], todo[1], todo[0][lead:]) {
				if i >= lead && i < lead+len(todo[1]) {
					apply(1, one)
				} else {
					apply(0, one)
				}
			}
			if sum := s.value(t, "SELECT SUM(id) FROM reloaded"); sum != "330" {
				t.Errorf("with a lead of %d, the keys add up to %s, want 330", lead, sum)
			}
		}
	})
}

// The task of another partition may drop the table while this one waits for the lock on the offsets.
func TestEventAfterAnotherTaskDropsTheTable(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, TruncateEnabled, "true", Evolution, "evolve")
		s.exec(t, "CREATE TABLE again (id int PRIMARY KEY)")
		other, err := s.db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := other.ExecContext(t.Context(), "UPDATE millrace_offsets SET epoch = epoch"); err != nil {
			t.Fatal(err)
		}
		followed := make(chan error, 1)
		go func() {
			row := event(record.OpCreate, tableOf("again", "id", "int", "w", "int"), record.Int(1), record.Int(0))
			e := connectors.TableEvent{Kind: connectors.TableReloadBegun, Reload: "r", Name: "d.again", Partitions: 2}
			_, err := k.FollowTable(t.Context(), e, &record.Record{Topic: "t", Value: row})
			followed <- err
		}()
		testkit.Eventually(t, time.Minute, "the task adds the column", func() error {
			_, err := s.db.ExecContext(t.Context(), "SELECT w FROM again")
			return err
		})
		s.exec(t, "DROP TABLE again")
		if err := errors.Join(other.Commit(), <-followed); err != nil {
			t.Fatal(err)
		}
		if rows := s.value(t, "SELECT COUNT(w) FROM again"); rows != "0" {
			t.Errorf("the new table has %s rows, want none", rows)
		}
	})
}
