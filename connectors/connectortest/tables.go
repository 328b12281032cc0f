package connectortest

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// Tables runs the cases of types, keys, schema changes and target failures that every table sink must pass.
type Tables struct {
	// Open returns an opened task. It adds the keys that lead to the target to tc.Config. The cases share the target,
	// and each has its own table. The sink must name tables by ${table}, and create and change them by default.
	Open func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask
	// Column returns a column's values in any order, as the target's own reader prints them. Times are in UTC, and null
	// is "NULL".
	Column func(t testing.TB, table, column string) []string
	// Columns returns the names of a table's columns, or none if the table does not exist. If it is set, the cases of
	// table events run too.
	Columns func(t testing.TB, table string) []string
	// Drop removes a column, or the table if column is empty, as a user would. If it is nil, those cases are skipped.
	Drop func(t testing.TB, table, column string)
	// AddIndex puts a user's index on a table. If it is nil, that case is skipped.
	AddIndex func(t testing.TB, table string)
	// Crashes repeats the cases of table events with a crash at each step, which takes several times as long.
	Crashes bool
	// Skip has the reason for each case, by its name, that does not apply to the sink.
	Skip map[string]string
	// RekeysHistory is set if a history table keeps its past versions when the key changes. Other sinks set it aside.
	RekeysHistory bool
	// Keyless is set if the sink mirrors tables without a key.
	Keyless bool
	// Slow, if set, is called before each case and may skip it. The cases against mass deletion
	// always run once, without crashes.
	Slow func(testing.TB)
}

// Run runs the cases one after the other.
func (s Tables) Run(t *testing.T) {
	if s.Columns != nil {
		t.Run("events", s.RunEvents)
	}
	for _, c := range tableCases {
		t.Run(c.name, func(t *testing.T) {
			if reason := s.Skip[c.name]; reason != "" {
				t.Skip(reason)
			}
			if s.Slow != nil {
				s.Slow(t)
			}
			s.run(t, c, false)
			if c.fault == "" && c.rows[len(c.rows)-1].evolution == "" {
				s.run(t, c, true)
			}
		})
	}
}

// run writes the rows of a case. With together they are in one batch; otherwise a new task writes each of them.
func (s Tables) run(t *testing.T, c tableCase, together bool) {
	table, notes := fmt.Sprintf("%s_%t", c.name, together), memoryNotes{}
	var batch []record.Record
	var err error
	var findings []connectors.Finding
	for i, row := range c.rows {
		if batch = append(batch, row.record(table, int64(i))); together && i < len(c.rows)-1 {
			continue
		}
		tc := connectors.TaskContext{
			Connector: table, Tasks: 1, Epoch: uint64(i + 1), Config: map[string]string{}, Notes: notes,
			Logger: slog.New(slog.DiscardHandler), Report: func(map[string]string) {},
			Findings: func(_ string, list []connectors.Finding) { findings = list },
		}
		if row.evolution != "" {
			tc.Config["schema.evolution"] = row.evolution
		}
		if err, batch = writeOnce(t.Context(), s.Open(t, tc), batch), nil; err != nil && i < len(c.rows)-1 {
			t.Fatalf("row %d: %v", i, err)
		}
	}
	switch {
	case c.fault != "":
		if err == nil || !strings.Contains(err.Error(), c.fault) || connectors.Blamed(err) != nil {
			t.Errorf("got %v, want an error that names %q and blames no record", err, c.fault)
		}
	case err != nil && c.mayRefuse && strings.Contains(err.Error(), c.column):
		return
	case err == nil && c.mayRefuse && len(findings) > 0 && strings.Contains(findings[0].Message, c.column):
		return
	case err != nil:
		t.Fatalf("in one batch: %t: %v", together, err)
	}
	if c.column == "" {
		return
	}
	if got := s.Column(t, table, c.column); !slices.Equal(normalized(got), normalized(c.want)) {
		t.Errorf("in one batch: %t: column %s has %.80q, want %.80q", together, c.column, got, c.want)
	}
}

// writeOnce makes the records durable, and closes the task.
func writeOnce(ctx context.Context, task connectors.SinkTask, batch []record.Record) error {
	defer task.Close()
	if d, ok := task.(connectors.Durable); ok {
		if _, err := d.Offsets(ctx, []connectors.TopicPartition{{Topic: batch[0].Topic}}); err != nil {
			return err
		}
	}
	if err := task.Put(ctx, batch); err != nil {
		return err
	}
	if g, ok := task.(connectors.Gatherer); ok {
		g.Finish()
	}
	return task.Flush(ctx)
}

// normalized sorts values, and writes times and fractions in one form.
func normalized(values []string) []string {
	out := make([]string, len(values))
	for i, v := range values {
		out[i] = v
		if n, err := record.ParseNumber([]byte(v)); err == nil {
			if strings.Contains(v, ".") {
				out[i] = string(n.Append(nil))
			}
		} else if at, err := record.ParseTime([]byte(v)); err == nil {
			out[i] = fmt.Sprint(at.Seconds, "s", at.Nanos)
		}
	}
	slices.Sort(out)
	return out
}

// NewNotes returns empty notes in memory. Several tasks may share them.
func NewNotes() connectors.Notes { return &sharedNotes{notes: memoryNotes{}} }

type sharedNotes struct {
	mu    sync.Mutex // guards: notes
	notes memoryNotes
}

func (n *sharedNotes) Load(ctx context.Context) (map[string]json.RawMessage, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.notes.Load(ctx)
}

func (n *sharedNotes) Save(ctx context.Context, notes ...connectors.Note) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.notes.Save(ctx, notes...)
}

type memoryNotes map[string]json.RawMessage

func (n memoryNotes) Load(context.Context) (map[string]json.RawMessage, error) {
	return maps.Clone(n), nil
}

func (n memoryNotes) Save(_ context.Context, notes ...connectors.Note) error {
	for _, note := range notes {
		if n[note.Name] = note.Value; note.Value == nil {
			delete(n, note.Name)
		}
	}
	return nil
}
