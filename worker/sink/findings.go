package sink

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// findingNote begins the names of the notes of tableFindings.
const findingNote = "table-event/"

// tableFindings are the table events that a task has not applied. An event does not come again, so its finding is
// stored as a note. The next event of the same kind and partition replaces it. The methods are safe for concurrent use.
type tableFindings struct {
	runner.Deps
	admin   *kafka.Admin
	notes   *runner.Notes
	earlier *startNotes
	mine    []kafka.TopicPartition

	mu    sync.Mutex                    // guards: found, notes
	found map[string]connectors.Finding // by the name of the note; nil: not loaded
}

func partitionNote(tp kafka.TopicPartition) string {
	return fmt.Sprintf("%s%s/%d/", findingNote, tp.Topic, tp.Partition)
}

// restore shows the stored findings.
func (f *tableFindings) restore(ctx context.Context) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.load(ctx)
}

// load continues without the stored findings after an error: a sink's Kafka user may have no access to their topic.
func (f *tableFindings) load(ctx context.Context) {
	if f.found != nil {
		return
	}
	f.found = map[string]connectors.Finding{}
	stored, err := f.earlier.load(ctx, f.notes)
	if err != nil {
		f.Logger.Debug("cannot read the findings of earlier table events", "err", err)
	}
	for name, value := range stored {
		var one connectors.Finding
		mine := func(tp kafka.TopicPartition) bool { return strings.HasPrefix(name, partitionNote(tp)) }
		if strings.HasPrefix(name, findingNote) && slices.ContainsFunc(f.mine, mine) && json.Unmarshal(value, &one) == nil {
			f.found[name] = one
		}
	}
	f.show()
}

// set replaces the finding of an event's table. nil withdraws it.
func (f *tableFindings) set(
	ctx context.Context, tp kafka.TopicPartition, e *connectors.TableEvent, found *connectors.Finding,
) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.load(ctx)
	f.Progress.NoteSource(e.Name, e.Connector)
	table := partitionNote(tp) + e.Origin + "/" + e.Name
	rows, columns := table+"/rows", table+"/columns"
	if found != nil {
		found.Source = e.Connector
		// The reload repeats the event, which withdraws the finding.
		if found.Action == "" && e.Kind != connectors.TableDropped && found.Code != connectors.CodeRemovedColumnKept &&
			found.Code != connectors.CodeChangesMissed {
			found.Action = connectors.ActionReload
		}
	}
	// The reload for the lost values themselves can end before the leader has seen the finding.
	isReloaded := e.Kind == connectors.TableReloadEnded && e.Cause != connectors.CauseLostValues
	if isReloaded || e.Kind == connectors.TableDropped {
		f.store(ctx, partitionNote(tp)+e.Name+lostValuesNote, nil) // a pipeline's question stays
	}
	switch e.Kind {
	case connectors.TableReloadEnded:
		f.store(ctx, rows, found)
	case connectors.TableDropped:
		f.store(ctx, rows, nil) // no later event would withdraw it
		f.store(ctx, table+truncatedNote, nil)
		f.store(ctx, columns, found)
	default:
		f.store(ctx, columns, found)
	}
	return ctx.Err()
}

// truncatedNote ends the name of the note of an omitted truncation.
const truncatedNote = "/truncated"

// noteTruncation stores the finding of a truncation that a target of events has not got. A reload does
// not withdraw it, because the readers still have the old rows.
func (f *tableFindings) noteTruncation(
	ctx context.Context, tp kafka.TopicPartition, e *connectors.TableEvent, found *connectors.Finding,
) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.load(ctx)
	found.Source = e.Connector
	table := partitionNote(tp) + e.Origin + "/" + e.Name
	if e.Kind != connectors.TableDropped {
		f.store(ctx, table+truncatedNote, found)
		return ctx.Err()
	}
	f.store(ctx, table+droppedNote, found)
	drops := slices.DeleteFunc(slices.Collect(maps.Keys(f.found)), func(name string) bool {
		return !strings.HasSuffix(name, droppedNote)
	})
	if len(drops) > droppedNotesMax {
		byTime := func(a, b string) int { return cmp.Compare(f.found[a].Message, f.found[b].Message) }
		f.store(ctx, slices.MinFunc(drops, byTime), nil)
	}
	return ctx.Err()
}

// droppedNote is truncatedNote for a drop. An application can keep dropping tables with new names,
// so only the last ones stay (I8).
const (
	droppedNote     = "/dropped"
	droppedNotesMax = 32
)

// lostValuesNote ends the name of the note of noteLostValues.
const lostValuesNote = "/lost-values"

// noteLostValues stores the finding of a change that a target has skipped.
func (f *tableFindings) noteLostValues(ctx context.Context, tp kafka.TopicPartition, found *connectors.Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.load(ctx)
	f.store(ctx, partitionNote(tp)+found.Table+lostValuesNote, found)
}

// noteWithheld stores the finding of transactions that a function has not got. It is permanent.
func (f *tableFindings) noteWithheld(ctx context.Context, tp kafka.TopicPartition, found *connectors.Finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.load(ctx)
	f.store(ctx, partitionNote(tp)+found.Table+"/withheld", found)
}

func (f *tableFindings) store(ctx context.Context, name string, found *connectors.Finding) {
	note := connectors.Note{Name: name}
	switch old, had := f.found[name]; {
	case found == nil && !had, found != nil && *found == old:
		return
	case found == nil:
		delete(f.found, name)
	default:
		f.found[name] = *found
		note.Value, _ = json.Marshal(found) // it has only strings
	}
	f.show()
	if err := f.notes.Save(ctx, note); err != nil && ctx.Err() == nil {
		f.Logger.Warn("cannot store a finding; the status may be wrong after a restart of the task", "err", err)
	}
}

// show lists each finding once, although several partitions may have it.
func (f *tableFindings) show() {
	list := slices.SortedFunc(maps.Values(f.found), func(a, b connectors.Finding) int {
		return cmp.Compare(a.Message, b.Message)
	})
	f.SetFindings("table events", slices.Compact(list)...)
}
