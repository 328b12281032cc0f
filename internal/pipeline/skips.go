package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/parked"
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
		return nil, fault.New(fault.NotFound, "Pipeline %s has no such parked row", p.Spec.Name)
	case in.Action == actionSkip:
		return chosen, p.refuseWideSkip(chosen, in)
	}
	return chosen, nil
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

// addSkip records a skip that a task has accepted.
func (h *history) addSkip(p *Pipeline, g parkedGroup, now time.Time) {
	whom := "target " + g.holder.Part
	if p.isShared(g.holder) {
		whom = "all targets"
	}
	h.note(api.IncidentSkip, g.holder.Part, g.table, fmt.Sprintf("A user has skipped changes of table %s for %s: %s. "+
		"They were discarded unless their last retry succeeded.", g.table, whom, g.skippedRows()), now)
}
