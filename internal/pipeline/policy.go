package pipeline

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

const (
	defaultCompareEvery = 10 * time.Minute
	// DefaultRowsPerSecond is the rate of the routine comparisons on one server.
	DefaultRowsPerSecond = 5000
)

// Verify returns the pipeline's settings for comparisons.
func (p *Pipeline) Verify() api.VerifySettings { return *cmp.Or(p.Spec.Verify, &api.VerifySettings{}) }

// CompareEvery returns the pause between two comparisons of a table. It is the default if they are off.
func (p *Pipeline) CompareEvery() time.Duration {
	if every, err := time.ParseDuration(p.Verify().Every); err == nil {
		return max(every, time.Second)
	}
	return defaultCompareEvery
}

// End returns the connector of the source or target with a name in the spec, or the zero Member.
func (p *Pipeline) End(part string) Member {
	for _, m := range p.Members {
		if m.Part == part && m.Role != api.RoleStep {
			return m
		}
	}
	return Member{}
}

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
	*Pipeline
	selected func(table string) bool
	// known caches the results, because the patterns of each are compiled anew.
	known map[control.ID]copyRules
}

func newRulebook(p *Pipeline) *rulebook {
	return &rulebook{Pipeline: p, selected: selection(p.Spec), known: map[control.ID]copyRules{}}
}

func (b *rulebook) rulesOf(id control.ID) copyRules {
	if rules, ok := b.known[id]; ok {
		return rules
	}
	route := b.Route(id.Source, id.Target)
	rules := copyRules{exists: b.selected(id.Table) && b.delivers(id.Target, id.Table), policy: control.Policy{
		Every: b.CompareEvery(), Compares: b.Verify().Every != "off", CutOver: b.CutOver,
		Repairs: b.Repairs() && !b.End(id.Source).AsSource().Records,
		Group:   groupOf(route, id.Table), Root: b.inputOf(id.Table), IsSum: b.inputOf(id.Table) != id.Table,
	}}
	isGrouped := rules.policy.Group != ""
	for _, step := range route {
		if !isGrouped && (len(step.joinedTables()) > 0 || !step.Applies(id.Table)) {
			continue
		}
		rules.policy.Stateful = rules.policy.Stateful || keepsState(step.Keys)
		isOwnSum := step.sumTable() != "" && groupOf(route, step.sumTable()) == rules.policy.Group
		rules.policy.HasSum = rules.policy.HasSum || isOwnSum
		if function := step.Keys[keyFunction]; function != "" {
			rules.policy.HidesReloads = rules.policy.HidesReloads || keepsState(step.Keys) && step.Applies(rules.policy.Root)
			rules.functions = append(rules.functions, function)
		}
	}
	isHistory := func(t api.PipelineTarget) bool { return nameOf(t) == id.Target && t.Shape == "history" }
	rules.policy.Saves = savesRows(b.Spec) && !slices.ContainsFunc(b.Spec.Targets, isHistory)
	switch can := b.End(id.Target).AsTarget(); {
	case can.Events:
		rules.policy.Kind, rules.policy.Repairs = control.EventFeed, false
	case can.Log:
		rules.policy.Kind = control.FileLog
	}
	b.known[id] = rules
	return rules
}

// joinedTables returns the table that a join or sum writes, followed by those that it reads. Each
// is a name with or without its schema. Other steps have none.
func (s Step) joinedTables() (tables []string) {
	output := cmp.Or(s.sumTable(), s.Keys[keyJoinTable])
	if output == "" {
		return nil
	}
	tables = []string{output}
	for key, table := range s.Keys {
		if key == keySumTable || strings.HasPrefix(key, "join.") && strings.HasSuffix(key, ".table") {
			tables = append(tables, table)
		}
	}
	for i, table := range tables {
		if strings.Count(table, ".") > 1 { // it begins with the source's name
			_, tables[i], _ = strings.Cut(table, ".")
		}
	}
	return tables
}

// includesTable reports whether a list has a table. Any of the names may lack its schema.
func includesTable(list []string, table string) bool {
	return slices.ContainsFunc(list, func(name string) bool {
		return name == table || strings.HasSuffix(name, "."+table) || strings.HasSuffix(table, "."+name)
	})
}

// groupOf returns control.Policy.Group: the label of the first step among the joins and sums that are
// connected with a schema.table.
func groupOf(route []Step, table string) (label string) {
	connected := []string{table}
	isConnected := func(name string) bool { return includesTable(connected, name) }
	for range route { // each pass finds at least one further step
		for _, step := range slices.Backward(route) {
			if tables := step.joinedTables(); slices.ContainsFunc(tables, isConnected) {
				connected, label = append(connected, tables...), step.Label
			}
		}
	}
	return label
}

// partsJoinedTo returns the patterns of the tables that joins add to a copy's rows. A reload of the copy
// renews them too, beside the table of inputOf.
func (p *Pipeline) partsJoinedTo(id control.ID) (patterns []string) {
	inputs := []string{id.Table}
	for _, step := range slices.Backward(p.Route(id.Source, id.Target)) {
		if tables := step.joinedTables(); len(tables) > 0 && includesTable(inputs, tables[0]) {
			inputs = append(inputs, tables[1:]...)
		}
	}
	for _, table := range inputs {
		if !includesTable([]string{id.Table, p.inputOf(id.Table)}, table) {
			patterns = append(patterns, literal(table))
		}
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}
