package pipeline

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// withStepColumns returns members whose sources of records know the columns that steps read, and
// whether any has lacked them.
func (d *definition) withStepColumns(members []Member) (_ []Member, changed bool) {
	members = slices.Clone(members)
	for i, m := range members {
		if m.Role != api.RoleSource || !m.AsSource().Records || m.Config[config.StepColumns] != "" {
			continue
		}
		if uses := d.columnUses(); len(uses) > 0 {
			text, _ := json.Marshal(uses) // it has only JSON's types
			members[i].Config = maps.Clone(m.Config)
			members[i].Config[config.StepColumns], changed = string(text), true
		}
	}
	return members, changed
}

// columnUses returns the uses of columns by all steps and conditions.
func (d *definition) columnUses() []tabular.Use {
	var shared useFinder
	uses := shared.follow(stepsOf(anySource, "", d.spec.Steps))
	for _, t := range d.targets {
		own := shared
		own.tables = t.Tables
		uses = append(uses, own.follow(t.allSteps(anySource))...)
	}
	return slices.DeleteFunc(uses, func(u tabular.Use) bool {
		return !u.All && !u.BuildsRow && len(u.Columns)+len(u.Edited) == 0
	})
}

// useFinder follows the columns of sources through a chain of steps.
type useFinder struct {
	// tables has the patterns of the target's tables.
	tables []string
	// edited has the columns that earlier steps may have changed, and opaque means all.
	edited []string
	opaque bool
	// joined is true if earlier steps have copied columns between tables.
	joined bool
}

func (f *useFinder) follow(steps []Step) (uses []tabular.Use) {
	for _, step := range steps {
		tables := anyOf(step.Tables...)
		if tables == "" {
			tables = anyOf(f.tables...)
		}
		count := len(uses)
		switch expression := step.Keys[keyMapping] + step.Keys[selectPrefix+"when"]; {
		case step.Keys[keyJoinTable] != "" || step.Keys[keySumTable] != "":
			uses = append(uses, operatorUses(step)...)
		case expression != "":
			uses = append(uses, f.expressionUse(tables, expression))
		case runsFunction(step.Keys):
			uses = append(uses, tabular.Use{Tables: tables, All: true})
			f.opaque = true
		}
		if f.joined && len(uses) > count { // the columns may come from any table
			u := uses[count]
			uses = append(uses, tabular.Use{All: u.All, Columns: u.Columns, Edited: u.Edited, BuildsRow: u.BuildsRow})
		}
		f.joined = f.joined || step.Keys[keyJoinTable] != ""
	}
	return uses
}

// operatorUses returns the columns that a join matches or copies, or that a sum groups and adds.
func operatorUses(step Step) (uses []tabular.Use) {
	add := func(table, list string) {
		var columns []string
		for name := range strings.SplitSeq(list, ",") {
			if name = strings.TrimSpace(name); name != "" {
				columns = append(columns, name)
			}
		}
		table = table[strings.LastIndexByte(table, '.')+1:]
		uses = append(uses, tabular.Use{Tables: anyOf(literal(table)), Columns: columns, Required: columns})
	}
	for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
		if part, ok := strings.CutSuffix(key, ".on"); ok {
			for pair := range strings.SplitSeq(step.Keys[key], ",") {
				root, own, _ := strings.Cut(pair, "=")
				add(step.Keys[keyJoinTable], root)
				add(step.Keys[part+".table"], own)
			}
			add(step.Keys[part+".table"], step.Keys[part+".columns"])
		}
	}
	if table := step.Keys[keySumTable]; table != "" {
		add(table, step.Keys["aggregate.by"]+","+step.Keys["aggregate.sum"])
	}
	return uses
}

// branchesByType matches an expression whose comparisons may apply only to some tables or types.
var branchesByType = regexp.MustCompile(`(^|[^.\w])(table\b|type\()`)

func (f *useFinder) expressionUse(tables, expression string) tabular.Use {
	usage := exprcolumns.Analyze(expression)
	use := tabular.Use{Tables: tables, All: usage.UsesAll, Columns: usage.Read, Compared: map[string]string{}}
	if usage.Uses("value") { // a record mapping gets messages, whose values need not have the columns' types
		f.opaque = true
		return tabular.Use{Tables: tables, All: true, BuildsRow: true}
	}
	isMasked := func(name string) bool { return slices.Contains(usage.Masked, name) }
	use.Required = slices.DeleteFunc(usage.Required, isMasked) // a mask has its own check of renames
	for name, constants := range usage.Compared {
		isOriginal := !f.opaque && !slices.Contains(f.edited, name)
		if typ := tabular.ConstantType(constants); typ != "" && isOriginal && !branchesByType.MatchString(expression) {
			use.Compared[name] = typ
		}
	}
	if m, err := mapping.Compile(expression, sampleCostMax); err == nil && !m.IsFilter() {
		f.edited, f.opaque = slices.Concat(f.edited, usage.Mentions), f.opaque || usage.UsesAll
		use.Edited = slices.Compact(slices.Sorted(slices.Values(append(usage.Written(), usage.Read...))))
		use.BuildsRow = usage.BuildsRow || usage.EditsUnnamed
	}
	return use
}

// surveySeverity returns the severity of a source's finding. A plan sees only the first records, and
// not the stored types. So their questions do not block the change of a running source.
func (p *planner) surveySeverity(m Member, f connectors.Finding) string {
	old := p.old.member(m.Name)
	changesTypes := false
	for key, value := range m.Config {
		isType := key == config.StepColumns || strings.HasPrefix(key, config.TableColumns)
		changesTypes = changesTypes || isType && old.Config[key] != value
	}
	asks := f.Code == connectors.CodeTypesInferred && old.Name == ""
	if m.AsSource().Records && (asks || f.Code == connectors.CodeStepFails && changesTypes) {
		return api.SeverityError
	}
	return api.SeverityWarning
}

// recordNotes returns the remarks and warnings of a source of records.
func (o observation) recordNotes(m Member) (notes []string) {
	for _, task := range o.reports[m.Name].Tasks {
		for _, key := range slices.Sorted(maps.Keys(task.Detail)) {
			if strings.HasPrefix(key, tabular.NotePrefix) {
				for note := range strings.SplitSeq(task.Detail[key], "\n") {
					notes = append(notes, m.Part+": "+tabular.NamePipeline(note, o.Spec.Name))
				}
			}
		}
	}
	return notes
}
