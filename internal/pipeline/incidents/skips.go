package incidents

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// skippedRowsMax bounds the rows that one incident names.
const skippedRowsMax = 10

// ParkedGroup has the queues of one table in one member.
type ParkedGroup struct {
	Holder stored.Member
	Table  string
	queues []*parked.Queue
}

// ParkedGroups is in the order of the members.
type ParkedGroups []ParkedGroup

// Add puts a member's queue into the group of its table.
func (all *ParkedGroups) Add(m stored.Member, q *parked.Queue) {
	at := slices.IndexFunc(*all, func(g ParkedGroup) bool { return g.Holder.Name == m.Name && g.Table == q.Table })
	if at < 0 {
		at, *all = len(*all), append(*all, ParkedGroup{Holder: m, Table: q.Table})
	}
	(*all)[at].queues = append((*all)[at].queues, q)
}

// ChooseParked returns the queues that an action applies to.
func ChooseParked(p *stored.Pipeline, all ParkedGroups, in api.ParkedAction) (chosen ParkedGroups, _ error) {
	for _, g := range all {
		if in.Target != "" && in.Target != p.TargetOf(g.Holder) {
			continue
		}
		g.queues = slices.DeleteFunc(slices.Clone(g.queues), func(q *parked.Queue) bool {
			isOnlySlow := q.Slow && q.Cause == ""
			return !parked.Request(in).Selects(q.Table, q.Row) || in.Action == parked.ActionSkip && isOnlySlow
		})
		if len(g.queues) > 0 {
			chosen = append(chosen, g)
		}
	}
	switch {
	case len(chosen) == 0:
		return nil, noParkedRow(p, all)
	case in.Action == parked.ActionSkip:
		return chosen, cmp.Or(refuseSkipOfTable(p, chosen), refuseAmbiguousSkip(p, chosen, in),
			refuseWideSkip(p, chosen, in))
	}
	return chosen, nil
}

// refuseSkipOfTable refuses to skip a change that waits for its table's shape. The next one would wait too.
func refuseSkipOfTable(p *stored.Pipeline, chosen ParkedGroups) error {
	for _, g := range chosen {
		for _, q := range g.queues {
			if contracts.IsAboutTable(q.Code) {
				return fault.New(fault.Conflict, "A step suspends the whole table %s, and not one of its rows. %s",
					g.Table, contracts.Advice(q.Code, p.Spec.Name, g.Table))
			}
		}
	}
	return nil
}

// refuseAmbiguousSkip refuses a key that names several rows of a step (I5). A sink's queues with one
// label are those of one row's messages.
func refuseAmbiguousSkip(p *stored.Pipeline, chosen ParkedGroups, in api.ParkedAction) error {
	for _, g := range chosen {
		if in.Key != "" && len(g.queues) > 1 && g.Holder.Config[config.ParkSecret] != "" {
			return fault.New(fault.Conflict, "%d suspended rows of table %s have the key %s, so the skip would discard "+
				"them all. Run %s, which renews the labels of protected keys, and list the rows again. "+
				"To discard all failed changes of the table, leave out --row-key", len(g.queues), g.Table, in.Key,
				shell.Command(parked.RetryCommand, p.Spec.Name, g.Table))
		}
	}
	return nil
}

// noParkedRow returns the error for an action that matches none of the groups.
func noParkedRow(p *stored.Pipeline, all ParkedGroups) error {
	hint := ""
	if slices.ContainsFunc(all, func(g ParkedGroup) bool { return g.Holder.TakesTransactions() }) {
		hint = ". A transaction is listed under only one of its tables"
	}
	return fault.New(fault.NotFound, "Pipeline %s has no such suspended row; %s shows the tables, targets and keys%s",
		p.Spec.Name, shell.Command(parked.ListCommand, p.Spec.Name), hint)
}

// refuseWideSkip refuses a skip for several targets if it would discard events. No repair restores them.
func refuseWideSkip(p *stored.Pipeline, chosen ParkedGroups, in api.ParkedAction) error {
	command, operands := parked.SkipCommand, []string{p.Spec.Name}
	if in.Key != "" {
		command += " --row-key " + shell.Word(in.Key)
	}
	if in.Table != "" {
		operands = append(operands, in.Table)
	}
	var choices []string
	losesEvents := false
	for _, g := range chosen {
		choice := shell.Command(status.LimitToTarget(command, p.TargetOf(g.Holder)), operands...)
		if !slices.Contains(choices, choice) {
			choices = append(choices, choice)
		}
		losesEvents = losesEvents || slices.ContainsFunc(p.With(api.RoleTarget), func(sink stored.Member) bool {
			return sink.AsTarget().Events && waitsFor(p, g, sink.Part)
		})
	}
	if len(choices) == 1 || !losesEvents {
		return nil
	}
	return fault.New(fault.Conflict, "Nothing was skipped: rows wait in several places, and no repair restores a "+
		"skipped event. See their causes in %s, and choose from:\n  %s",
		shell.Command(parked.ListCommand, p.Spec.Name), strings.Join(choices, "\n  "))
}

// waitsFor reports whether a group's changes are on their way to a target.
func waitsFor(p *stored.Pipeline, g ParkedGroup, target string) bool {
	return g.Holder.Part == target || p.IsShared(g.Holder) && p.Delivers(target, g.Table)
}

// skippedRows names the rows or transactions that a skip of the group applies to.
func (g ParkedGroup) skippedRows() string {
	var rows []string
	isBehindHold := false
	for _, q := range g.queues {
		switch {
		case !g.Holder.TakesTransactions():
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

// FeedsCopy reports whether a group's changes affect a copy. A queue has no table to compare it with.
func FeedsCopy(p *stored.Pipeline, g ParkedGroup, id control.ID) bool {
	isOnPath := g.Holder.Part == id.Source || g.Holder.Part == id.Target
	if !isOnPath || id.Table == "" || p.End(id.Source).Reloads() == connectors.ReloadsNever {
		return false
	}
	route := p.Route(id.Source, id.Target)
	group, tables := status.GroupOf(route, id.Table), []string{g.Table}
	for _, q := range g.queues {
		if q.FailedTable != "" {
			tables = append(tables, q.FailedTable)
		}
	}
	return slices.ContainsFunc(tables, func(table string) bool {
		return table == id.Table || group != "" && group == status.GroupOf(route, table)
	})
}

// receiversOf names the targets behind a member, for a message.
func receiversOf(p *stored.Pipeline, m stored.Member) string {
	if p.IsShared(m) {
		return "all targets"
	}
	return "target " + m.Part
}

// AddSkip records a request that a task has accepted. It remains if the task dies between a discard
// and its report.
func (h *History) AddSkip(p *stored.Pipeline, g ParkedGroup, now time.Time) {
	h.Note(api.IncidentSkip, g.Holder.Part, g.Table, fmt.Sprintf(
		"A user has asked to skip the failing changes of table %s for %s: %s.",
		g.Table, receiversOf(p, g.Holder), g.skippedRows()), now)
}

// AddDiscards records the discards that tasks have reported since the last call.
func (h *History) AddDiscards(o status.Observation, now time.Time) {
	latest := map[string]int64{}
	for _, m := range o.Members {
		known := h.DiscardedUS[m.Name]
		if known > 0 {
			latest[m.Name] = known
		}
		for _, task := range o.Reports[m.Name].Tasks {
			for _, d := range parked.ReadDiscards(task.Detail) {
				if d.LastUS <= known {
					continue
				}
				latest[m.Name] = max(latest[m.Name], d.LastUS)
				h.Note(api.IncidentSkip, m.Part, d.Table, fmt.Sprintf(
					"Millrace has discarded changes of table %s for %s: %d since the task started, last for %s.",
					d.Table, receiversOf(o.Pipeline, m), d.Changes, cmp.Or(d.Last, "a row without a key")), now)
			}
		}
	}
	h.DiscardedUS = latest
}
