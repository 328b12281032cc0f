package watch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
	"github.com/millrace/millrace/internal/verify/contract"
)

// watcher implements supervisor.Pipeline: it supplies the facts of one pipeline, and carries out
// the controller's orders.
type watcher struct {
	service *Leader
	name    string
	checks  Checks
	log     *slog.Logger
	board   *live.Board
	saved   *live.SavedBook
	// The fields below belong to the supervisor's lock.
	rules  *rulebook
	limits status.SweepLimits
	latest status.Observation
	cached cachedPipeline
}

func (w *watcher) Observe() (view control.View, revision string, exists bool) {
	p, err := w.cached.get(w.service, w.name)
	if err != nil {
		return view, "", false
	}
	if w.rules == nil || w.rules.Index != p.Index {
		w.rules, w.limits = newRulebook(p), status.SweepLimitsOf(p, w.service.SweepRates)
	}
	rules, versions, o := w.rules, map[string]string{}, w.service.live.Observe(p)
	w.latest = o
	for _, step := range definition.EveryStep(p.Spec) {
		if function := step.Keys[definition.KeyFunction]; function != "" {
			versions[function] = w.service.cluster.FunctionVersion(function)
		}
	}
	view = control.View{
		Streams: o.Streams(), Parts: parts(o), Every: p.CompareEvery(), OrphanedGaps: w.orphanedGaps(o),
		RowsPerSecond: w.limits.RowsPerSecond, Servers: w.limits.Servers, AdaptsPause: p.Verify().Every == "",
		Describe: func(id control.ID) (control.Policy, string, bool) {
			r := rules.rulesOf(id)
			var used []string
			for _, function := range r.functions {
				used = append(used, versions[function])
			}
			return r.policy, strings.Join(used, " "), r.exists
		},
	}
	states := []any{p.Index}
	for _, m := range p.Members {
		states = append(states, m.State)
	}
	return view, fmt.Sprint(states...), true
}

func (w *watcher) Record(changes []control.Transition) {
	hasNewCause := func(t control.Transition) bool {
		return t.After.IsWrong() && (t.After.Damage != t.Before.Damage || t.After.Gap != t.Before.Gap)
	}
	if slices.ContainsFunc(changes, hasNewCause) { // the remedy can end before the chore sees the problem
		w.noteProblems(w.latest)
	}
	for _, t := range changes {
		if t.After.Phase == control.Gone {
			delete(w.rules.known, t.ID)
		}
		if t.Before.Phase == t.After.Phase || t.Before.Cause == "" && t.After.Cause == "" {
			continue
		}
		log := w.log.With("target", t.ID.Target, "table", t.ID.Table, "phase", t.After.Phase,
			"cause", cmp.Or(t.After.Cause, t.Before.Cause), "difference", t.After.Found.Summary)
		if t.After.AwaitsUser() {
			log.Warn("a table differs from its copy")
		} else {
			log.Info("a copy has a new phase")
		}
	}
	w.noteSavedRows(changes)
	w.board.Record(w.rules.Pipeline, changes, time.Now())
}

func (w *watcher) Send(ctx context.Context, m control.Message) error {
	cluster := w.service.cluster
	p, err := w.service.live.Get(w.name)
	if err != nil {
		return err
	}
	if len(m.Reloads) > 0 {
		if err := cluster.Signal(ctx, m.Connector,
			live.SignalOf(contract.OrdersSignal, requestsOf(p, m.Reloads, w.board))); err != nil {
			return err
		}
	}
	if m.CloseGap != "" {
		err = cluster.Signal(ctx, m.Connector, live.SignalOf(contract.CloseGapSignal, contract.CloseGap{ID: m.CloseGap}))
	}
	if m.Token != 0 {
		err = errors.Join(err, cluster.Signal(ctx, m.Connector, live.TokenSignal(m.Token)))
	}
	return err
}

// orphanedGaps returns control.View.OrphanedGaps. The successor of a sink has its own load or gap.
func (w *watcher) orphanedGaps(o status.Observation) map[string]string {
	gaps := map[string]string{}
	exists := func(sink string) bool { return o.Member(sink).Name != "" }
	for _, m := range o.With(api.RoleSource) {
		for _, task := range o.Reports[m.Name].Tasks {
			if gap := task.Gap; gap != nil && len(gap.Sinks) > 0 && !slices.ContainsFunc(gap.Sinks, exists) {
				gaps[m.Part] = gap.ID
			}
		}
	}
	if len(gaps) == 0 || o.Changing() {
		return nil
	}
	if latest, err := w.service.live.Get(w.name); err != nil || latest.Index != o.Index { // the sinks may be new ones
		return nil
	}
	return gaps
}

// requestsOf translates orders for a source. The orders of a user's reload share one request.
func requestsOf(
	p *stored.Pipeline, reloads []control.Task, board *live.Board,
) (requests []connectors.ReloadRequest) {
	for _, t := range slices.CompactFunc(reloads, func(a, b control.Task) bool { return a.Order.ID == b.Order.ID }) {
		r := connectors.ReloadRequest{ID: t.Order.ID, Removal: t.Order.Removal, LostLog: t.Order.LostLog}
		if !t.Order.AllTargets {
			r.For = t.Connectors.Sink
			// A user's answer is for this copy alone, so the copies of the joined tables keep their limit.
			parts := r
			parts.Tables = definition.AnyOf(partsJoinedTo(p, t.ID)...)
			if can := p.End(t.ID.Target).AsTarget(); !can.Events && !can.Log {
				parts.Removal = connectors.RemoveFew
			}
			if parts.Tables != "" {
				requests = append(requests, parts)
			}
		}
		r.Tables = definition.AnyOf(definition.Literal(p.InputOf(t.ID.Table)))
		if t.Order.SendsMissed {
			r = withReplacement(r, stored.MembersOf(p.Members, t.ID.Target), board.ReplacementFor(t.ID))
		}
		requests = append(requests, r)
	}
	return requests
}

// withReplacement makes a request send a target of events the rows for its missed changes. Any of
// the target's connectors may be the one that selects its changes.
func withReplacement(
	r connectors.ReloadRequest, target []stored.Member, rows control.Replacement,
) connectors.ReloadRequest {
	var names []string
	for _, m := range target {
		names = append(names, m.Name)
	}
	r.Wanted, r.Rows, r.Equal = strings.Join(names, ","), rows.Rows, !rows.IsWhole
	if r.Rows != nil {
		r.Rows.For, r.Rows.Mark = r.For, guard.Mark{Wanted: r.Wanted}.String()
	}
	return r
}

func (w *watcher) Work(ctx context.Context, job *supervisor.Job, batch control.Batch) {
	p, err := w.service.live.Get(w.name)
	switch task := batch.Tasks[0]; {
	case err != nil:
	case task.Order.Action != control.Replace:
		w.checks.Work(ctx, p, job, batch)
	case job.Clear(ctx, task):
		message, verdict := "Records were lost, so Millrace starts this part anew, and repairs the copies.", control.Omitted
		if err := w.service.rollout.ReplacePart(ctx, p, task.ID.Target); err != nil {
			message = "Records were lost, and Millrace cannot start this part anew: " + configdef.PipelineText(err)
			verdict = control.Failed
		}
		w.log.Warn("a connector has lost records", "part", task.ID.Target, "action", message)
		w.board.ChangeHistory(func(h *incidents.History) {
			h.Note(api.IncidentTargetReload, task.ID.Target, "", message, time.Now())
		})
		job.Report(task, control.Outcome{Verdict: verdict})
	}
}

func parts(o status.Observation) (parts []control.PartFacts) {
	for _, end := range slices.Concat(o.With(api.RoleSource), o.With(api.RoleTarget)) {
		part := control.PartFacts{Name: end.Part, Replaceable: o.IsReplaceable(end)}
		var names []string
		for _, m := range stored.MembersOf(o.Members, end.Part) {
			names, part.Stranded = append(names, m.Name), part.Stranded || o.IsStranded(m)
		}
		part.Connectors.Sink = strings.Join(names, ",")
		parts = append(parts, part)
	}
	return parts
}
