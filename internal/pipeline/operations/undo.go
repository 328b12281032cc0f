package operations

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

const (
	// requestResend repeats a request for saved rows, which a restarted sink has lost.
	requestResend = 2 * time.Second
	// refreshTime limits the wait for the sinks' counts before an undo.
	refreshTime = 10 * time.Second
)

// Undo puts the saved rows of an incident back into their copies, or discards them. It returns when
// the sinks have finished.
func (s *Operator) Undo(ctx context.Context, name string, in api.IncidentUndoRequest) (*api.Undone, error) {
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	if err := p.RefuseAfterCutover(); err != nil {
		return nil, err
	}
	sup, err := s.live.Supervisor(ctx, name)
	if err != nil {
		return nil, err
	}
	s.refreshSaved(ctx, p, in.Target)
	book := s.live.SavedBookOf(name)
	chosen, err := chooseSaved(p, book.List(), in)
	if err != nil {
		return nil, err
	}
	out := &api.Undone{}
	for _, sink := range p.With(api.RoleTarget) {
		own := slices.DeleteFunc(slices.Clone(chosen), func(e live.SavedEntry) bool { return e.Target != sink.Part })
		if in.Discard {
			err = s.discard(ctx, p, sink, own)
		} else {
			own, err = s.undoIn(ctx, sup, p, sink, own)
		}
		if err != nil {
			return nil, err
		}
		for _, e := range own {
			out.SavedRows = append(out.SavedRows, e.Describe(p))
		}
	}
	slices.SortFunc(out.SavedRows, func(a, b api.SavedRows) int { return cmp.Compare(a.SavedIn, b.SavedIn) })
	return out, nil
}

// refreshSaved has the sinks count their saved rows. The book may lack a table that a sink has just
// written. A sink that does not answer fails the later request, if that concerns it.
func (s *Operator) refreshSaved(ctx context.Context, p *stored.Pipeline, target string) {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	var sinks sync.WaitGroup
	for _, sink := range p.With(api.RoleTarget) {
		if can := sink.AsTarget(); !can.Events && !can.Log && cmp.Or(target, sink.Part) == sink.Part {
			sinks.Go(func() { _ = s.AskSinkOf(ctx, p, sink, guard.Request{Check: true}) })
		}
	}
	sinks.Wait()
}

// discard drops saved tables of a sink.
func (s *Operator) discard(ctx context.Context, p *stored.Pipeline, sink stored.Member, all []live.SavedEntry) error {
	var request guard.Request
	for _, e := range all {
		if e.IsInUse(s.live.Observe(p), sink) {
			return fault.New(fault.Conflict, "A reload relies on table %s; try again when it has ended", e.Name)
		}
		request.Discard = append(request.Discard, e.Name)
	}
	if len(all) == 0 {
		return nil
	}
	if err := s.AskSinkOf(ctx, p, sink, request); err != nil {
		return err
	}
	s.live.SavedBookOf(p.Spec.Name).Remove(isAmong(all))
	return nil
}

func isAmong(all []live.SavedEntry) func(live.SavedEntry) bool {
	return func(e live.SavedEntry) bool {
		return slices.ContainsFunc(all, func(other live.SavedEntry) bool { return other.Key() == e.Key() })
	}
}

// undoIn puts back the saved rows of one sink, and returns their entries with the results.
func (s *Operator) undoIn(
	ctx context.Context, sup *supervisor.Supervisor, p *stored.Pipeline, sink stored.Member, all []live.SavedEntry,
) ([]live.SavedEntry, error) {
	var request guard.Request
	var allowed, refused []live.SavedEntry
	for _, e := range slices.Backward(all) { // the oldest version of a row comes last, and so stays
		if status.NoUndo(p, e.Target, e.Table) != "" {
			refused = append(refused, e)
			continue
		}
		allowed, request.Undo = append(allowed, e), append(request.Undo, e.SavedTable)
	}
	if len(allowed) == 0 {
		return refused, nil
	}
	if err := s.AskSinkOf(ctx, p, sink, request); err != nil {
		return nil, err
	}
	now := time.Now()
	done := s.live.SavedBookOf(p.Spec.Name).Change(isAmong(allowed), func(e *live.SavedEntry) {
		if rowsBack(*e) > 0 {
			e.UndoneUnixMS = now.UnixMilli()
		}
	})
	for _, e := range done {
		if rowsBack(e) > 0 {
			s.noteUndo(sup, p, e, now)
		}
	}
	return append(done, refused...), nil
}

func rowsBack(e live.SavedEntry) int64 { return e.Rows - e.Undo.Newer - e.Undo.Refused }

// noteUndo records an undo, and has the copy compared, so that the status names its kept rows.
func (s *Operator) noteUndo(sup *supervisor.Supervisor, p *stored.Pipeline, e live.SavedEntry, now time.Time) {
	s.live.BoardOf(p.Spec.Name).ChangeHistory(func(h *incidents.History) {
		h.Note(api.IncidentUndo, e.Target, e.Table,
			fmt.Sprintf("A user has put rows of %s back into %s (rows: %d of %d).", e.Name, e.Copy,
				rowsBack(e), e.Rows), now)
	})
	if s.live.NoteKept != nil {
		s.live.NoteKept(p.Spec.Name, e.Sink, e.Table, rowsBack(e))
	}
	for _, source := range p.With(api.RoleSource) {
		id, isKnown := control.ID{Source: source.Part, Target: e.Target, Table: e.Table}, false
		sup.Read(func(copies *control.Pipeline) { isKnown = copies.Copy(id).Phase != "" })
		if isKnown {
			sup.Tell(id, control.Input{Doubted: now})
		}
	}
}

// chooseSaved returns the entries that an undo is for, in their order.
func chooseSaved(p *stored.Pipeline, all []live.SavedEntry, in api.IncidentUndoRequest) ([]live.SavedEntry, error) {
	if in.Target != "" && p.End(in.Target).Name == "" {
		return nil, fault.New(fault.NotFound, "Pipeline %s has no target %q", p.Spec.Name, in.Target)
	}
	all = slices.DeleteFunc(all, func(e live.SavedEntry) bool {
		isOther := cmp.Or(in.Incident, e.Incident) != e.Incident || cmp.Or(in.Target, e.Target) != e.Target
		isUseless := e.Rows == 0 || e.Masked
		return isOther || e.Kind == guard.KeptPointer || isUseless && !in.Discard
	})
	if len(all) == 0 {
		return nil, fault.New(fault.NotFound, "No such rows are saved; %s lists the saved rows",
			shell.Command("millrace pipeline status", p.Spec.Name))
	}
	var known, tables, incidents []string
	for _, e := range all {
		known = append(known, e.Table)
	}
	for _, name := range in.Tables {
		if err := definition.CheckPattern("table", name); err != nil {
			return nil, fault.New(fault.Invalid, "%v", err)
		}
		table, err := resolveTable(name, known)
		if fault.KindOf(err) == fault.NotFound {
			err = fault.New(fault.NotFound, "No rows of table %s are saved. These tables have saved rows: %s", name,
				definition.Enumerate(slices.Compact(slices.Sorted(slices.Values(known)))))
		}
		if err != nil {
			return nil, err
		}
		tables = append(tables, table)
	}
	all = slices.DeleteFunc(all, func(e live.SavedEntry) bool {
		return len(tables) > 0 && !slices.Contains(tables, e.Table)
	})
	for _, e := range all {
		if !slices.Contains(incidents, e.Incident) {
			incidents = append(incidents, e.Incident)
		}
	}
	if len(incidents) > 1 && !in.Discard {
		return nil, fault.New(fault.Invalid, "Several incidents have saved rows: name one of %s with --incident",
			strings.Join(incidents, ", "))
	}
	return all, nil
}

// AskSink is AskSinkOf for the name of a sink's connector.
func (s *Operator) AskSink(ctx context.Context, sink string, request guard.Request) error {
	name, _, _ := strings.Cut(sink, ".")
	p, err := s.live.Get(name)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(p.Members, func(m stored.Member) bool { return m.Name == sink })
	if at < 0 {
		return fault.New(fault.NotFound, "Pipeline %s no longer has the sink %s", name, sink)
	}
	return s.AskSinkOf(ctx, p, p.Members[at], request)
}

// AskSinkOf has a sink carry out a request for saved rows, and waits for its result.
func (s *Operator) AskSinkOf(ctx context.Context, p *stored.Pipeline, sink stored.Member, request guard.Request) error {
	request.ID = rand.Text()
	var sent time.Time
	for ran := time.Now(); ; {
		o := s.live.Observe(p)
		report, isComplete := o.SavedReport(sink)
		if at := slices.IndexFunc(report.Results, func(r guard.Result) bool { return r.ID == request.ID }); at >= 0 {
			s.live.SavedBookOf(p.Spec.Name).Follow(sink, report.Tables, isComplete) // they have the request's results
			if cause := report.Results[at].Error; cause != "" {
				return fault.New(fault.Conflict, "The target %q: %s", sink.Part, cause)
			}
			return nil
		}
		if o.Runs(sink) {
			ran = time.Now()
		} else if sink.State != stored.Running || time.Since(ran) > live.RestartTime {
			return fault.New(fault.Conflict, "The target %q is not running; try again when it runs", sink.Part)
		}
		if time.Since(sent) >= requestResend {
			sent = time.Now()
			err := s.cluster.Signal(ctx, sink.Name, live.SignalOf(guard.RequestSignal, request))
			if err != nil && fault.KindOf(err) != fault.Unavailable && o.Runs(sink) {
				return err
			}
		}
		if backoff.Sleep(ctx, live.SyncPoll) != nil {
			return fault.New(fault.Unavailable, "The target %q has not finished yet; repeat the request", sink.Part)
		}
	}
}
