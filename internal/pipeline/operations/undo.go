package operations

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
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
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// requestResend repeats a request for saved rows, which a restarted sink has lost.
const requestResend = 2 * time.Second

// Undo puts the saved rows of an incident back into their copies, and returns when they are there.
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
	book := s.live.SavedBookOf(name)
	chosen, err := chooseSaved(p, book.List(), in)
	if err != nil {
		return nil, err
	}
	out := &api.Undone{}
	for _, sink := range p.With(api.RoleTarget) {
		var request guard.Request
		for _, e := range slices.Backward(chosen) { // the oldest version of a row comes last, and so stays
			if e.Target == sink.Part {
				request.Undo = append(request.Undo, e.SavedTable)
			}
		}
		if len(request.Undo) == 0 {
			continue
		}
		if err := s.AskSinkOf(ctx, p, sink, request); err != nil {
			return nil, err
		}
		now := time.Now()
		isUndone := func(e live.SavedEntry) bool {
			return e.Target == sink.Part && slices.ContainsFunc(chosen, func(c live.SavedEntry) bool {
				return c.Key() == e.Key()
			})
		}
		for _, e := range book.Change(isUndone, func(e *live.SavedEntry) { e.UndoneUnixMS = now.UnixMilli() }) {
			out.SavedRows = append(out.SavedRows, e.Describe(p))
			s.noteUndo(sup, p, e, now)
		}
	}
	slices.SortFunc(out.SavedRows, func(a, b api.SavedRows) int { return cmp.Compare(a.SavedIn, b.SavedIn) })
	return out, nil
}

// noteUndo records an undo, and has the copy compared, so that the status names its kept rows.
func (s *Operator) noteUndo(sup *supervisor.Supervisor, p *stored.Pipeline, e live.SavedEntry, now time.Time) {
	s.live.BoardOf(p.Spec.Name).ChangeHistory(func(h *incidents.History) {
		h.Note(api.IncidentUndo, e.Target, e.Table,
			fmt.Sprintf("A user has put the rows of %s back into %s.", e.Name, e.Copy), now)
	})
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
		return isOther || e.Rows == 0 || e.Masked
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
	if len(incidents) > 1 {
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
		report, _ := o.SavedReport(sink)
		if at := slices.IndexFunc(report.Results, func(r guard.Result) bool { return r.ID == request.ID }); at >= 0 {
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
