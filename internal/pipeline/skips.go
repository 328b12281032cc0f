package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/control"
)

const (
	actionSkip = "skip"

	skipCommand  = "millrace pipeline parked skip"
	retryCommand = "millrace pipeline parked retry"

	// skippedRowsMax bounds the rows that one incident names.
	skippedRowsMax = 10
)

// parkedGroup has the queues of one table in one member.
type parkedGroup struct {
	holder Member
	table  string
	queues []*parked.Queue
}

// parkedGroups is in the order of the members.
type parkedGroups []parkedGroup

func (all *parkedGroups) add(m Member, q *parked.Queue) {
	at := slices.IndexFunc(*all, func(g parkedGroup) bool { return g.holder.Name == m.Name && g.table == q.Table })
	if at < 0 {
		at, *all = len(*all), append(*all, parkedGroup{holder: m, table: q.Table})
	}
	(*all)[at].queues = append((*all)[at].queues, q)
}

// targetOf returns the name of a member's target, or api.SharedSteps.
func (p *Pipeline) targetOf(m Member) string {
	if p.isShared(m) {
		return api.SharedSteps
	}
	return m.Part
}

// limitToTarget adds a target to the retry and skip commands in a text. A task cannot do that, because
// its connector keeps its name when the target gets another.
func limitToTarget(text, target string) string {
	flag := " --target " + shell.Word(target)
	return strings.NewReplacer(skipCommand, skipCommand+flag, retryCommand, retryCommand+flag).Replace(text)
}

// chooseParked returns the queues that an action applies to.
func (p *Pipeline) chooseParked(all parkedGroups, in api.ParkedAction) (chosen parkedGroups, _ error) {
	for _, g := range all {
		if in.Target != "" && in.Target != p.targetOf(g.holder) {
			continue
		}
		g.queues = slices.DeleteFunc(slices.Clone(g.queues), func(q *parked.Queue) bool {
			isOnlySlow := q.Slow && q.Cause == ""
			return !q.Matches(in.Table, in.Key) || in.Action == actionSkip && isOnlySlow
		})
		if len(g.queues) > 0 {
			chosen = append(chosen, g)
		}
	}
	switch {
	case len(chosen) == 0:
		return nil, p.noParkedRow(all)
	case in.Action == actionSkip:
		return chosen, cmp.Or(p.refuseSkipOfTable(chosen), p.refuseWideSkip(chosen, in))
	}
	return chosen, nil
}

// refuseSkipOfTable refuses to skip a change that waits for its table's shape. The next one would wait too.
func (p *Pipeline) refuseSkipOfTable(chosen parkedGroups) error {
	for _, g := range chosen {
		for _, q := range g.queues {
			if contracts.IsAboutTable(q.Code) {
				return fault.New(fault.Conflict, "A step holds the whole table %s, and not one of its rows. %s", g.table,
					contracts.Advice(q.Code, p.Spec.Name, g.table))
			}
		}
	}
	return nil
}

// noParkedRow returns the error for an action that matches none of the groups.
func (p *Pipeline) noParkedRow(all parkedGroups) error {
	hint := ""
	if slices.ContainsFunc(all, func(g parkedGroup) bool { return g.holder.takesTransactions() }) {
		hint = ". A transaction is listed under only one of its tables"
	}
	return fault.New(fault.NotFound, "Pipeline %s has no such parked row; %s shows the tables, targets and keys%s",
		p.Spec.Name, shell.Command("millrace pipeline parked list", p.Spec.Name), hint)
}

// refuseWideSkip refuses a skip for several targets if it would discard events. No repair restores them.
func (p *Pipeline) refuseWideSkip(chosen parkedGroups, in api.ParkedAction) error {
	command, operands := skipCommand, []string{p.Spec.Name}
	if in.Key != "" {
		command += " --row-key " + shell.Word(in.Key)
	}
	if in.Table != "" {
		operands = append(operands, in.Table)
	}
	var choices []string
	losesEvents := false
	for _, g := range chosen {
		choice := shell.Command(limitToTarget(command, p.targetOf(g.holder)), operands...)
		if !slices.Contains(choices, choice) {
			choices = append(choices, choice)
		}
		losesEvents = losesEvents || slices.ContainsFunc(p.With(api.RoleTarget), func(sink Member) bool {
			return sink.AsTarget().Events && p.waitsFor(g, sink.Part)
		})
	}
	if len(choices) == 1 || !losesEvents {
		return nil
	}
	return fault.New(fault.Conflict, "Nothing was skipped: rows wait in several places, and no repair restores a "+
		"skipped event. See their causes in %s, and choose from:\n  %s",
		shell.Command("millrace pipeline parked list", p.Spec.Name), strings.Join(choices, "\n  "))
}

// waitsFor reports whether a group's changes are on their way to a target.
func (p *Pipeline) waitsFor(g parkedGroup, target string) bool {
	return g.holder.Part == target || p.isShared(g.holder) && p.delivers(target, g.table)
}

// skippedRows names the rows or transactions that a skip of the group applies to.
func (g parkedGroup) skippedRows() string {
	var rows []string
	isBehindHold := false
	for _, q := range g.queues {
		switch {
		case !g.holder.takesTransactions():
			rows = append(rows, "row "+cmp.Or(q.Row, "without a key"))
		case q.Key != "" || !isBehindHold: // all parked transactions, and the first other one
			rows, isBehindHold = append(rows, "transaction "+q.Row), isBehindHold || q.Key == ""
		}
	}
	if more := len(rows) - skippedRowsMax; more > 0 {
		rows = append(rows[:skippedRowsMax], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(rows, "; ")
}

// announceSkip tells the controller which copies may lose a change. It precedes the signal, so that a
// crash cannot leave a discard without a comparison.
func (s *Service) announceSkip(ctx context.Context, p *Pipeline, chosen parkedGroups) error {
	return s.request(ctx, p.Spec.Name, control.Skip, func(copies *control.Pipeline) ([]control.ID, error) {
		return copies.Select(func(id control.ID, _ control.Copy) bool {
			return slices.ContainsFunc(chosen, func(g parkedGroup) bool { return p.feedsCopy(g, id) })
		}), nil
	})
}

// feedsCopy reports whether a group's changes affect a copy. A queue has no table to compare it with.
func (p *Pipeline) feedsCopy(g parkedGroup, id control.ID) bool {
	isOnPath := g.holder.Part == id.Source || g.holder.Part == id.Target
	if !isOnPath || id.Table == "" || p.End(id.Source).reloads() == connectors.ReloadsNever {
		return false
	}
	route := p.Route(id.Source, id.Target)
	group, tables := groupOf(route, id.Table), []string{g.table}
	for _, q := range g.queues {
		if q.FailedTable != "" {
			tables = append(tables, q.FailedTable)
		}
	}
	return slices.ContainsFunc(tables, func(table string) bool {
		return table == id.Table || group != "" && group == groupOf(route, table)
	})
}

// receiversOf names the targets behind a member, for a message.
func (p *Pipeline) receiversOf(m Member) string {
	if p.isShared(m) {
		return "all targets"
	}
	return "target " + m.Part
}

// addSkip records a request that a task has accepted. It remains if the task dies between a discard
// and its report.
func (h *history) addSkip(p *Pipeline, g parkedGroup, now time.Time) {
	h.note(api.IncidentSkip, g.holder.Part, g.table, fmt.Sprintf(
		"A user has asked to skip the failing changes of table %s for %s: %s.",
		g.table, p.receiversOf(g.holder), g.skippedRows()), now)
}

// addDiscards records the discards that tasks have reported since the last call.
func (h *history) addDiscards(o observation, now time.Time) {
	latest := map[string]int64{}
	for _, m := range o.Members {
		known := h.DiscardedUS[m.Name]
		if known > 0 {
			latest[m.Name] = known
		}
		for _, task := range o.reports[m.Name].Tasks {
			for _, d := range parked.ReadDiscards(task.Detail) {
				if d.LastUS <= known {
					continue
				}
				latest[m.Name] = max(latest[m.Name], d.LastUS)
				h.note(api.IncidentSkip, m.Part, d.Table, fmt.Sprintf(
					"Millrace has discarded changes of table %s for %s: %d since the task started, last for %s.",
					d.Table, o.receiversOf(m), d.Changes, cmp.Or(d.Last, "a row without a key")), now)
			}
		}
	}
	h.DiscardedUS = latest
}
