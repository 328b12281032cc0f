package sink

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/worker/runner"
)

const (
	// countEvery is the pause between two counts of saved rows, unless a marker waits.
	countEvery = 2 * time.Second
	// checkEvery is the pause between two looks for saved tables that the target has lost.
	checkEvery = time.Minute
	// savedResultsMax is the number of results that a report keeps for the leader.
	savedResultsMax = 20
	// requestAttempts is the number of calls for a request whose errors may pass.
	requestAttempts = 3
)

// savedRows connects the gate of a pipeline's sink with the leader. It is the sink's
// connectors.Notes, and so learns of each table with saved rows.
type savedRows struct {
	connectors.Notes
	progress *runner.Progress

	mu      sync.Mutex // guards: tables, unswept, results, waiting, proven
	tables  map[string]guard.SavedTable
	unswept map[string]int64
	results []guard.Result
	waiting []guard.Request
	proven  map[string]string

	// The remaining fields belong to the loop.
	isRestored bool
	counted    time.Time
	checked    time.Time
	pacer      backoff.Pacer
}

func newSavedRows(notes connectors.Notes, progress *runner.Progress) *savedRows {
	return &savedRows{
		Notes: notes, progress: progress, tables: map[string]guard.SavedTable{}, unswept: map[string]int64{},
	}
}

// Save implements connectors.Notes.
func (s *savedRows) Save(ctx context.Context, notes ...connectors.Note) error {
	if err := s.Notes.Save(ctx, notes...); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, note := range notes {
		if strings.HasPrefix(note.Name, guard.SavedNotePrefix) {
			// A deleted note leaves a zero value, which keeps restore from adding the table again.
			s.tables[note.Name], _ = guard.ReadSavedNote(note.Name, note.Value)
			s.report()
		}
		if s.readUnswept(note.Name, note.Value) {
			s.report()
		}
	}
	return nil
}

// readUnswept reports whether a note is about an unswept reload. It needs the lock.
func (s *savedRows) readUnswept(name string, value []byte) bool {
	var unixMS int64
	table, ok := strings.CutPrefix(name, guard.UnsweptNotePrefix)
	if !ok || json.Unmarshal(value, &unixMS) != nil {
		return false
	}
	s.unswept[table] = max(s.unswept[table], unixMS)
	return true
}

// restore adds the tables of earlier tasks.
func (s *savedRows) restore(notes map[string]json.RawMessage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, value := range notes {
		_, isNewer := s.tables[name]
		if table, ok := guard.ReadSavedNote(name, value); ok && !isNewer {
			s.tables[name] = table
		}
		s.readUnswept(name, value)
	}
	s.isRestored = true
	s.report()
}

// report needs the lock.
func (s *savedRows) report() {
	r := guard.Report{Results: s.results, Unswept: maps.Clone(s.unswept)}
	for _, name := range slices.Sorted(maps.Keys(s.tables)) {
		if table := s.tables[name]; table.Name != "" {
			r.Tables = append(r.Tables, table)
		}
	}
	s.progress.SavedRows(r)
}

// signal takes a guard.RequestSignal. The leader repeats a request until it sees its result.
func (s *savedRows) signal(data string) error {
	var r guard.Request
	if err := json.Unmarshal([]byte(data), &r); err != nil {
		return fmt.Errorf("cannot read the request: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.ID == "" {
		s.proven = r.Proven
		return nil
	}
	isWaiting := slices.ContainsFunc(s.waiting, func(other guard.Request) bool { return other.ID == r.ID })
	isDone := slices.ContainsFunc(s.results, func(done guard.Result) bool { return done.ID == r.ID })
	if !isWaiting && !isDone {
		s.waiting = append(s.waiting, r)
	}
	return nil
}

// next returns the request that is due. hasMarker means that the leader waits for the sink.
func (s *savedRows) next(hasMarker, isSingleTask bool) (r guard.Request, isDue bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) > 0 {
		return s.waiting[0], true
	}
	if s.pacer.Paused() || !hasMarker && time.Since(s.counted) < countEvery {
		return r, false
	}
	if isAnyUncounted(s.tables) {
		return guard.Request{Count: true}, true
	}
	hasTables := false
	for _, table := range s.tables {
		hasTables = hasTables || table.Name != ""
	}
	return guard.Request{Check: true}, hasTables && isSingleTask && time.Since(s.checked) >= checkEvery
}

// hasUncounted reports whether a table's saved rows have yet to be counted.
func (s *savedRows) hasUncounted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return isAnyUncounted(s.tables)
}

func isAnyUncounted(tables map[string]guard.SavedTable) bool {
	for _, table := range tables {
		if table.Uncounted {
			return true
		}
	}
	return false
}

// finish ends the first waiting request.
func (s *savedRows) finish(result guard.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = s.waiting[1:]
	s.results = append(s.results[max(0, len(s.results)+1-savedResultsMax):], result)
	s.report()
}

func (s *savedRows) provenGaps() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proven
}

// tendSavedRows serves the leader's next request, or counts the saved rows. It runs between two
// transactions of the source.
func (l *loop) tendSavedRows(ctx context.Context) error {
	s := l.saved
	if s == nil {
		return nil
	}
	if earlier := l.tables.earlier; !s.isRestored && earlier.loaded.Load() {
		s.restore(earlier.found)
	}
	if l.open.staged || l.within || len(l.offsets.done) == 0 {
		return nil
	}
	request, isDue := s.next(len(l.tables.syncs) > 0, !l.spreading.deps.IsSpread)
	if !isDue {
		return nil
	}
	began := time.Now()
	err := l.passRequest(ctx, request)
	switch {
	case ctx.Err() != nil || connectors.WantsRestart(err):
		return cmp.Or(err, ctx.Err())
	case request.Check && request.ID == "":
		s.checked = time.Now()
		if err != nil {
			l.Logger.Warn("cannot check the saved rows", "err", l.Secrets.Error(err))
		}
	case request.Count:
		s.counted = time.Now()
		s.pacer.Record(began)
		if err != nil {
			l.Logger.Warn("cannot count the saved rows", "err", l.Secrets.Error(err))
			s.counted = s.counted.Add(time.Minute)
		}
	case err != nil:
		s.finish(guard.Result{ID: request.ID, Error: l.Secrets.Error(err).Error()})
	default:
		s.finish(guard.Result{ID: request.ID})
	}
	return nil
}

// passRequest gives the sink a request at the place of the next record.
func (l *loop) passRequest(ctx context.Context, r guard.Request) (err error) {
	task, follows := l.task.(connectors.TableFollower)
	if !follows {
		return errors.New("the sink saves no rows")
	}
	// Only a single task gets a routine check, and that must not keep it from spreading its
	// sources.
	if isRoutine := r.Check && r.ID == ""; !isRoutine {
		if err := l.spreading.requireSingleTask(ctx); err != nil {
			return err
		}
	}
	tp := slices.MinFunc(slices.Collect(maps.Keys(l.offsets.done)), func(a, b kafka.TopicPartition) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	r.Positions = l.positions()
	text, _ := json.Marshal(r) // it has only text and numbers
	event := connectors.TableEvent{Kind: connectors.SavedRowsRequest, Request: string(text), Stream: true}
	sample := &record.Record{Topic: tp.Topic, Partition: tp.Partition, Offset: l.offsets.done[tp]}
	defer l.Live.Call(runner.WaitFlush)()
	for range requestAttempts {
		if err := l.Lease.Check(); err != nil {
			return connectors.Restart(err)
		}
		if _, err = task.FollowTable(ctx, event, sample); !connectors.IsRetriable(err) {
			break
		}
	}
	return err
}

// positions returns guard.Request.Positions.
func (l *loop) positions() (all []guard.Position) {
	for tp, next := range l.offsets.done {
		all = append(all, guard.Position{Topic: tp.Topic, Partition: tp.Partition, Offset: next})
	}
	for t := range l.tables.holding {
		if h := t.openHold(); h != nil {
			next := min(h.Next, l.offsets.done[t.tp])
			all = append(all, guard.Position{Topic: t.tp.Topic, Partition: t.tp.Partition, Table: t.Name, Offset: next})
		}
	}
	return all
}

// unmarkProven removes the gap from the marks of the log's changes, for the copies that are right
// again. The source marks all tables until the last copy is.
func (l *loop) unmarkProven() {
	if l.saved == nil {
		return
	}
	proven := l.saved.provenGaps()
	for i := 0; i < len(l.records) && len(proven) > 0; i++ {
		r, t := &l.records[i], l.tables.tableOf(&l.from[i])
		at := slices.IndexFunc(r.Headers, func(h record.Header) bool { return h.Key == guard.MarkHeader })
		if at < 0 || t == nil {
			continue
		}
		if guard.ParseMark(string(r.Headers[at].Value)) == (guard.Mark{By: guard.ByLog, Incident: proven[t.Name]}) {
			r.Headers = slices.Clone(r.Headers)
			r.Headers[at] = record.TextHeader(guard.MarkHeader, guard.Mark{By: guard.ByLog}.String())
		}
	}
}

// untilIncident returns the number of leading messages that the sink can get as one batch. The gate
// saves the rows that the target has, so it must first get the changes from before an incident.
func untilIncident(msgs []kafka.Fetched) int {
	hasOrdered := false
	for i := range msgs {
		mark, _ := tableevent.Value(msgs[i].Headers, guard.MarkHeader)
		switch {
		case guard.NamesIncident(mark):
			if hasOrdered {
				return i
			}
		case !hasOrdered:
			hasOrdered = !tableevent.Is(&msgs[i])
		}
	}
	return len(msgs)
}
