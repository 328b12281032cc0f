package watch

import (
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// copyRules has all that the definition says about one copy.
type copyRules struct {
	policy control.Policy
	// functions has the references of the functions that make the copy's rows.
	functions []string
	// exists is false if the pipeline does not deliver the table to the target.
	exists bool
}

// rulebook derives the copyRules from one version of a pipeline. It is not safe for concurrent use.
type rulebook struct {
	*stored.Pipeline
	selected func(table string) bool
	// known caches the results, because the patterns of each are compiled anew.
	known map[control.ID]copyRules
}

func newRulebook(p *stored.Pipeline) *rulebook {
	return &rulebook{Pipeline: p, selected: definition.Selection(p.Spec), known: map[control.ID]copyRules{}}
}

func (b *rulebook) rulesOf(id control.ID) copyRules {
	if rules, ok := b.known[id]; ok {
		return rules
	}
	route, hasLog := b.Route(id.Source, id.Target), !b.End(id.Source).AsSource().Records
	rules := copyRules{exists: b.selected(id.Table) && b.Delivers(id.Target, id.Table), policy: control.Policy{
		Every: b.CompareEvery(), Compares: b.Verify().Every != "off", CutOver: b.CutOver,
		Repairs: b.Repairs() && hasLog, HasLog: hasLog,
		Group: status.GroupOf(route, id.Table), Root: b.InputOf(id.Table), IsSum: b.InputOf(id.Table) != id.Table,
	}}
	isGrouped := rules.policy.Group != ""
	for _, step := range route {
		if !isGrouped && (len(step.JoinedTables()) > 0 || !step.Applies(id.Table)) {
			continue
		}
		rules.policy.Stateful = rules.policy.Stateful || definition.KeepsState(step.Keys)
		isOwnSum := step.SumTable() != "" && status.GroupOf(route, step.SumTable()) == rules.policy.Group
		rules.policy.HasSum = rules.policy.HasSum || isOwnSum
		if function := step.Keys[definition.KeyFunction]; function != "" {
			rules.policy.HidesReloads = rules.policy.HidesReloads ||
				definition.KeepsState(step.Keys) && step.Applies(rules.policy.Root)
			rules.functions = append(rules.functions, function)
		}
	}
	isHistory := func(t api.PipelineTarget) bool { return definition.NameOf(t) == id.Target && t.Shape == "history" }
	rules.policy.Saves = expansion.SavesRows(b.Spec) && !slices.ContainsFunc(b.Spec.Targets, isHistory)
	switch can := b.End(id.Target).AsTarget(); {
	case can.Events:
		rules.policy.Kind, rules.policy.Repairs = control.EventFeed, false
	case can.Log:
		rules.policy.Kind = control.FileLog
	}
	b.known[id] = rules
	return rules
}

// partsJoinedTo returns the patterns of the tables that joins add to a copy's rows. A reload of the copy
// renews them too, beside the table of InputOf.
func partsJoinedTo(p *stored.Pipeline, id control.ID) (patterns []string) {
	inputs := []string{id.Table}
	for _, step := range slices.Backward(p.Route(id.Source, id.Target)) {
		if tables := step.JoinedTables(); len(tables) > 0 && status.IncludesTable(inputs, tables[0]) {
			inputs = append(inputs, tables[1:]...)
		}
	}
	for _, table := range inputs {
		if !status.IncludesTable([]string{id.Table, p.InputOf(id.Table)}, table) {
			patterns = append(patterns, definition.Literal(table))
		}
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}
