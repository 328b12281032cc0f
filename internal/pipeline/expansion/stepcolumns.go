package expansion

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// addStepColumns tells the sources of records which columns the steps read.
func (x *expansion) addStepColumns() {
	for _, m := range x.members {
		if m.Role != api.RoleSource || !m.AsSource().Records || m.Config[config.StepColumns] != "" {
			continue
		}
		if uses := ColumnUses(&x.Definition); len(uses) > 0 {
			text, _ := json.Marshal(uses) // it has only JSON's types
			m.Config[config.StepColumns] = string(text)
		}
	}
}

// ColumnUses returns the uses of columns by all steps and conditions.
func ColumnUses(d *definition.Definition) []tabular.Use {
	var shared UseFinder
	uses := shared.follow(definition.StepsOf(definition.AnySource, "", d.Spec.Steps))
	for _, t := range d.Targets {
		own := shared
		own.tables = t.Tables
		uses = append(uses, own.follow(t.AllSteps(definition.AnySource))...)
	}
	return slices.DeleteFunc(uses, func(u tabular.Use) bool {
		return !u.All && !u.BuildsRow && len(u.Columns)+len(u.Edited) == 0
	})
}

// UseFinder follows the columns of sources through a chain of steps.
type UseFinder struct {
	// tables has the patterns of the target's tables.
	tables []string
	// edited has the columns that earlier steps may have changed, and opaque means all.
	edited []string
	opaque bool
	// joined is true if earlier steps have copied columns between tables.
	joined bool
}

func (f *UseFinder) follow(steps []definition.Step) (uses []tabular.Use) {
	for _, step := range steps {
		tables := definition.AnyOf(step.Tables...)
		if tables == "" {
			tables = definition.AnyOf(f.tables...)
		}
		count := len(uses)
		switch expression := step.Keys[definition.KeyMapping] + step.Keys[definition.SelectPrefix+"when"]; {
		case step.Keys[definition.KeyJoinTable] != "" || step.Keys[definition.KeySumTable] != "":
			uses = append(uses, operatorUses(step)...)
		case expression != "":
			uses = append(uses, f.ExpressionUse(tables, expression))
		case definition.RunsFunction(step.Keys):
			uses = append(uses, tabular.Use{Tables: tables, All: true})
			f.opaque = true
		}
		if f.joined && len(uses) > count { // the columns may come from any table
			u := uses[count]
			uses = append(uses, tabular.Use{All: u.All, Columns: u.Columns, Edited: u.Edited, BuildsRow: u.BuildsRow})
		}
		f.joined = f.joined || step.Keys[definition.KeyJoinTable] != ""
	}
	return uses
}

// operatorUses returns the columns that a join matches or copies, or that a sum groups and adds.
func operatorUses(step definition.Step) (uses []tabular.Use) {
	add := func(table, list string) {
		var columns []string
		for name := range strings.SplitSeq(list, ",") {
			if name = strings.TrimSpace(name); name != "" {
				columns = append(columns, name)
			}
		}
		table = table[strings.LastIndexByte(table, '.')+1:]
		uses = append(uses, tabular.Use{
			Tables: definition.AnyOf(definition.Literal(table)), Columns: columns, Required: columns,
		})
	}
	for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
		if part, ok := strings.CutSuffix(key, ".on"); ok {
			for pair := range strings.SplitSeq(step.Keys[key], ",") {
				root, own, _ := strings.Cut(pair, "=")
				add(step.Keys[definition.KeyJoinTable], root)
				add(step.Keys[part+".table"], own)
			}
			add(step.Keys[part+".table"], step.Keys[part+".columns"])
		}
	}
	if table := step.Keys[definition.KeySumTable]; table != "" {
		add(table, step.Keys["aggregate.by"]+","+step.Keys["aggregate.sum"])
	}
	return uses
}

// BranchesByType matches an expression whose comparisons may apply only to some tables or types.
var BranchesByType = regexp.MustCompile(`(^|[^.\w])(table\b|type\()`)

// ExpressionUse returns how an expression uses the columns of some tables.
func (f *UseFinder) ExpressionUse(tables, expression string) tabular.Use {
	usage := definition.UsageOf(expression)
	use := tabular.Use{
		Tables: tables, All: usage.UsesAll, Columns: slices.Clone(usage.Read), Compared: map[string]string{},
	}
	if usage.Uses("value") { // a record mapping gets messages, whose values need not have the columns' types
		f.opaque = true
		return tabular.Use{Tables: tables, All: true, BuildsRow: true}
	}
	isMasked := func(name string) bool { return slices.Contains(usage.Masked, name) }
	use.Required = slices.DeleteFunc(slices.Clone(usage.Required), isMasked) // a mask has its own check of renames
	for name, constants := range usage.Compared {
		isOriginal := !f.opaque && !slices.Contains(f.edited, name)
		if typ := tabular.ConstantType(constants); typ != "" && isOriginal && !BranchesByType.MatchString(expression) {
			use.Compared[name] = typ
		}
	}
	if m, err := definition.InspectMapping(expression); err == nil && !m.IsFilter() {
		f.edited, f.opaque = slices.Concat(f.edited, usage.Mentions), f.opaque || usage.UsesAll
		use.Edited = slices.Compact(slices.Sorted(slices.Values(append(usage.Written(), usage.Read...))))
		use.BuildsRow = usage.BuildsRow || usage.EditsUnnamed
	}
	return use
}
