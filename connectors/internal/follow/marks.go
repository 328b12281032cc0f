package follow

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
)

// A target that does not commit the sink's offsets with its rows shows nothing of a restore. So a
// pipeline's sink keeps marks: numbers in the target that only grow. It notes each mark in Kafka
// after the target has it. A mark below its note proves that the target has lost writes.

// TableMarker is a target whose tables have marks.
type TableMarker interface {
	// ReadTableMarks returns a number for each table that only a table event lowers. A table that is
	// missing or was emptied has 0, or no entry.
	ReadTableMarks(ctx context.Context, tables []string) (map[string]int64, error)
}

// Marker is a target that stores a mark of the connector beside its tables.
type Marker interface {
	// ReadMark returns the highest mark that was written, or 0.
	ReadMark(ctx context.Context) (int64, error)
	WriteMark(ctx context.Context, mark int64) error
}

// TaskMarker is a Marker with a mark for each task, which a sink needs to spread its sources. With a
// common mark, one task's writes after a restore would hide the loss of another's.
type TaskMarker interface {
	// MarkerOf returns the marker of a task. That of task 0 is the target itself.
	MarkerOf(task int) Marker
}

const (
	marksNote = "target-marks"
	// markEvery is the shortest time between two marks of a busy sink.
	markEvery = 2 * time.Second
	// markedTablesMax keeps the note below Kafka's limit for a record.
	markedTablesMax = 10_000
)

// notedMarks is stored as a note.
type notedMarks struct {
	Target int64            `json:"target,omitempty"`
	Tables map[string]int64 `json:"tables"`
	Epoch  uint64           `json:"epoch"`
}

// marks is the part of a follower that ConfirmTarget starts.
type marks struct {
	// noted is nil until the first ConfirmTarget. saved is its stored form.
	noted *notedMarks
	saved []byte
	// others has the noted marks of other tasks, until the first check has confirmed them.
	others map[int]int64
	// untouched has the earlier marks of the tables that no event has changed since the last check.
	// They are only in memory, because an event removes all tables from the note.
	untouched map[string]int64
	// written means that the target may have got writes since its last mark, and forgotten that an
	// event has voided the marks of the tables.
	written, forgotten bool
	// failed means that the last check has not ended. showsLosses means that a state has Lost.
	failed, showsLosses bool
	checked             time.Time
	// showsQuestions means that the task has findings of State.Question.
	showsQuestions bool
	// pacer spaces the checks of the tables that the worker has not asked for.
	pacer backoff.Pacer
}

// ConfirmTarget checks that the target still has the sink's writes, and renews the marks. Without
// now, it does so only after writes, and not too often. A pipeline's worker calls it before the
// first record, and between flushes.
//
// It returns an error with CodeRecordsLost if the target has gone back to an earlier state. A table
// that is gone or empty gets a flaw instead, because a reload of that table is enough.
func (f *Follower) ConfirmTarget(ctx context.Context, now bool) error {
	m := &f.marks
	_, marksTasks := f.target.(TaskMarker)
	canMark := f.tc.Notes != nil && (f.tc.Tasks <= 1 || marksTasks)
	if !canMark || !now && (!m.written && !m.failed || time.Since(m.checked) < markEvery) {
		return nil
	}
	if err := f.loadMarks(ctx); err != nil {
		return err
	}
	f.RecordOwners(ctx)
	err := f.confirmMark(ctx)
	if err == nil && (now || (m.forgotten || m.failed) && !m.pacer.Paused()) {
		err = f.confirmTables(ctx)
	}
	m.checked, m.failed = time.Now(), err != nil
	if isRestore(err) || connectors.WantsRestart(err) || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), err)
	}
	var failures []connectors.Finding
	if m.failed { // the sink's writes may work all the same
		failures = append(failures, connectors.Finding{
			Code: connectors.CodeCheckFailed, Fix: "correct the cause; the sink repeats the check by itself",
		}.WithMessage("The sink cannot check whether the target was restored or emptied: %v", err))
	}
	f.tc.SetFindings("marks of the target", failures...)
	return f.saveMarks(ctx)
}

func isRestore(err error) bool {
	code, _ := connectors.CodeOf(err)
	return code == connectors.CodeRecordsLost
}

func errRestored(what string) error {
	err := fmt.Errorf("%s lacks writes that it has confirmed: most likely it was restored, rolled back or emptied", what)
	return connectors.WithCode(err, connectors.CodeRecordsLost, connectors.ActionReset)
}

func (f *Follower) loadMarks(ctx context.Context) error {
	m := &f.marks
	if err := f.Load(ctx); err != nil || m.noted != nil {
		return err
	}
	f.showLosses()
	notes, err := f.tc.Notes.Load(ctx)
	if err != nil {
		return err
	}
	m.saved, m.written = notes[marksNoteOf(f.tc.Task)], len(f.states) > 0
	m.noted, m.others = f.parseMarks(m.saved), map[int]int64{}
	// The note of another task may still have tables that an event has emptied since.
	m.noted.Tables = f.parseMarks(notes[marksNote]).Tables
	m.noted.Epoch = f.tc.Epoch
	for name, value := range notes {
		task, err := strconv.Atoi(strings.TrimPrefix(name, marksNote+"/"))
		if err == nil && name == marksNoteOf(task) && task != f.tc.Task {
			m.others[task] = f.parseMarks(value).Target
		}
	}
	return nil
}

func marksNoteOf(task int) string {
	if task == 0 {
		return marksNote
	}
	return marksNote + "/" + strconv.Itoa(task)
}

// parseMarks returns no marks for a note that is missing, damaged or void.
func (f *Follower) parseMarks(note []byte) *notedMarks {
	noted := &notedMarks{}
	// A user who changes the offsets may do so to write the lost rows again.
	moved := func(s *State) bool { return f.tc.VoidBelow != nil && noted.Epoch < f.tc.VoidBelow(s.partition()) }
	if json.Unmarshal(note, noted) != nil || noted.Tables == nil || slices.ContainsFunc(f.States(), moved) {
		return &notedMarks{Tables: map[string]int64{}}
	}
	return noted
}

func (f *Follower) saveMarks(ctx context.Context) error {
	value, _ := json.Marshal(f.marks.noted) // it has only text and numbers
	if slices.Equal(value, f.marks.saved) {
		return nil
	}
	f.marks.saved = nil // after an error, Kafka may have either value
	err := f.tc.Notes.Save(ctx, connectors.Note{Name: marksNoteOf(f.tc.Task), Value: value})
	if err == nil {
		f.marks.saved = value
	}
	return err
}

// confirmMark checks the connector's mark, and raises it after writes.
func (f *Follower) confirmMark(ctx context.Context) error {
	m := &f.marks
	marker, ok := f.target.(Marker)
	if tasks, marksTasks := f.target.(TaskMarker); marksTasks {
		if err := m.confirmOthers(ctx, tasks); err != nil {
			return err
		}
		marker = tasks.MarkerOf(f.tc.Task)
	}
	if !ok || m.noted.Target == 0 && !m.written {
		return nil
	}
	mark, err := marker.ReadMark(ctx)
	switch {
	case err != nil:
		return err
	case mark < m.noted.Target:
		return errRestored("the target")
	case !m.written:
		return nil
	}
	if err = marker.WriteMark(ctx, mark+1); err == nil {
		m.noted.Target, m.written = mark+1, false
	}
	return err
}

// confirmOthers checks the marks of other tasks, which may have ended before a restore.
func (m *marks) confirmOthers(ctx context.Context, tasks TaskMarker) error {
	for task, noted := range m.others {
		mark, err := tasks.MarkerOf(task).ReadMark(ctx)
		if err != nil {
			return err
		}
		if mark < noted {
			return errRestored("the target")
		}
		delete(m.others, task)
	}
	return nil
}

// confirmTables checks the marks of the tables, and replaces their notes in memory.
func (f *Follower) confirmTables(ctx context.Context) error {
	m := &f.marks
	next, err := f.checkTables(ctx, m.noted.Tables)
	if next != nil {
		m.noted.Tables, m.untouched, m.forgotten = next, nil, false
	}
	return err
}

// checkTables gives a flaw to each lost table. It returns the present marks, or nil if it has none.
func (f *Follower) checkTables(ctx context.Context, noted map[string]int64) (next map[string]int64, err error) {
	m, began := &f.marks, time.Now()
	marker, ok := f.target.(TableMarker)
	if !ok || len(f.byTarget) == 0 {
		return nil, nil
	}
	names := slices.Sorted(maps.Keys(f.byTarget))
	names = names[:min(len(names), markedTablesMax)]
	present, err := marker.ReadTableMarks(ctx, names)
	if err == nil {
		err = f.CheckTypes(ctx, names...)
	}
	if err != nil {
		return nil, err
	}
	m.pacer.Record(began)
	var lost []*State
	next = map[string]int64{}
	for _, table := range names {
		live := slices.DeleteFunc(f.holders(table, nil), func(s *State) bool { return s.Dropped || s.Naming.Aside })
		switch mark, expected := present[table], max(noted[table], m.untouched[table]); {
		case len(live) == 0:
		case mark > 0 && mark < expected:
			return nil, errRestored("table " + table)
		case mark > 0:
			next[table] = mark
		case expected > 0 || slices.ContainsFunc(live, (*State).mustBeOwn):
			lost = append(lost, live...)
		}
	}
	for _, s := range lost {
		s.setFlaw(s.Name, "", "lacks its rows, because it was dropped or emptied in the target")
		s.Lost = true
	}
	if len(lost) > 0 {
		f.showLosses() // first: a program sends its findings while it waits for the notes
		if err := f.save(ctx, lost...); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// showLosses reports the flaws that no event has passed to the worker yet.
func (f *Follower) showLosses() {
	var found []connectors.Finding
	for _, key := range slices.Sorted(maps.Keys(f.states)) {
		if s := f.states[key]; s.Lost {
			found = append(found, f.Findings(s)...)
		}
	}
	if len(found) > 0 || f.marks.showsLosses {
		f.tc.SetFindings("lost tables", found...)
	}
	f.marks.showsLosses = len(found) > 0
}

// forgetTableMarks runs before an event, which may drop, empty or rename any table. It checks the
// marks, and moves them from the note to untouched.
func (f *Follower) forgetTableMarks(ctx context.Context) error {
	m := &f.marks
	if m.written, m.forgotten = true, true; m.noted == nil {
		return nil
	}
	if len(m.noted.Tables) > 0 && !m.pacer.Paused() {
		if err := f.confirmTables(ctx); isRestore(err) || ctx.Err() != nil {
			// The next task reports it. Here it would count as an error of the event's table.
			return connectors.Restart(errors.New("the target may have lost writes"))
		}
	}
	if m.untouched == nil {
		m.untouched = map[string]int64{}
	}
	maps.Copy(m.untouched, m.noted.Tables)
	clear(m.noted.Tables)
	m.forgotten = true
	return f.saveMarks(ctx)
}

// CheckTableMark restarts the task, and so its check, if a table's mark is below its note. A sink
// whose writes raise the mark calls it before the first one, which could hide the loss.
func (f *Follower) CheckTableMark(table string, mark int64) error {
	if f.marks.noted == nil || mark >= f.marks.noted.Tables[table] {
		return nil
	}
	return connectors.Restart(fmt.Errorf("table %s may have lost writes", table))
}

// NoteTableMarks notes the marks that the sink's own commits have given to tables.
func (f *Follower) NoteTableMarks(ctx context.Context, byTable map[string]int64) error {
	if f.marks.noted == nil {
		return nil
	}
	for table, mark := range byTable {
		if noted := f.marks.noted.Tables; len(noted) < markedTablesMax {
			noted[table] = max(noted[table], mark)
		}
	}
	return f.saveMarks(ctx)
}
