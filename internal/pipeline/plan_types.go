package pipeline

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// typePlanner checks expressions against the types of the sources' columns.
type typePlanner struct {
	plan *planner
	// rows has the columns of each table before the expression.
	rows [][]mapping.Column
}

// checkMapping refuses a new mapping that is certain to fail, and warns of the other mismatches.
func (c typePlanner) checkMapping(step Step) {
	p := c.plan
	route := (&Pipeline{Spec: p.spec}).Route("", step.owner)
	earlier := route[:slices.IndexFunc(route, func(s Step) bool { return s.Label == step.Label })]
	isNew := !slices.ContainsFunc(everyStep(p.old.Spec), func(old Step) bool { return sameEffect(old, step) })
	check, effects := mapping.NewTypeCheck(step.Mapping), effectsOf(earlier)
	var found mismatchList
	for _, i := range p.tablesThrough(step) {
		isInferred := c.sourceOf(i).AsSource().Records
		for _, m := range check.Mismatches(c.examples(i, step.Mapping, effects)) {
			m.Fails = m.Fails && isNew && !isInferred // later records can widen a type
			if !isInferred || !m.Compares {           // the source checks comparisons itself
				found.add(m, p.out.Tables[i].Table)
			}
		}
	}
	c.report(step.Label, found)
}

// checkCondition warns of the calls in a target's when that would select no change.
func (c typePlanner) checkCondition(t target) {
	check, effects := mapping.NewTypeCheck(t.When), effectsOf((&Pipeline{Spec: c.plan.spec}).Route("", t.Name))
	var found mismatchList
	for _, i := range c.plan.tablesFor(t) {
		examples := c.examples(i, t.When, effects)
		// A condition reads JSON, which lacks the other types.
		maps.DeleteFunc(examples, func(name string, _ any) bool { return c.plan.kindOf(i, c.rows[i], name) == "" })
		for _, m := range check.Mismatches(examples) {
			m.Fails = false
			if !m.Compares { // checkLiterals reports these
				found.add(m, c.plan.out.Tables[i].Table)
			}
		}
	}
	c.report(t.Name, found)
}

func (c typePlanner) report(part string, found mismatchList) {
	for _, m := range found {
		severity := api.SeverityWarning
		if m.Fails {
			severity = api.SeverityError
		}
		c.plan.add(severity, part, connectors.Finding{
			Code: connectors.CodeStepFails, Fix: m.Fix,
			Message: fmt.Sprintf("The expression does not fit %s: %s.", enumerate(m.tables), m.Cause),
		})
	}
}

func (c typePlanner) sourceOf(table int) Member {
	return c.plan.next.End(c.plan.out.Tables[table].Source)
}

// examples returns a value for each column of a table that reaches an expression. The value is nil
// if the column's type is uncertain there.
func (c typePlanner) examples(table int, expression string, earlier []mappingEffect) map[string]any {
	p, surveyed := c.plan, c.plan.surveyed[table]
	hasTypes := surveyed.Definition != nil && surveyed.Definition.Dialect != "" || c.sourceOf(table).AsSource().Records
	isRetyped := slices.ContainsFunc(p.sources, func(s source) bool { return mayRetype(s.Config) }) ||
		slices.ContainsFunc(p.targets, func(t target) bool { return t.Config[transformsKey] != "" })
	if !hasTypes || isRetyped || branchesByType.MatchString(expression) {
		return nil
	}
	examples := map[string]any{}
	for _, column := range surveyed.Table.Columns {
		if hasColumn(c.rows[table], column.Name) {
			examples[column.Name] = exampleOfColumn(&column)
		}
	}
	for _, effect := range earlier {
		if !effect.step.Applies(p.out.Tables[table].Table) {
			continue
		}
		if !effect.known {
			return nil
		}
		for _, name := range effect.changed {
			delete(examples, name)
		}
	}
	return examples
}

// mappingEffect has the columns that a mapping changes, if they are known.
type mappingEffect struct {
	step    Step
	changed []string
	known   bool
}

// effectsOf analyzes the mappings among steps, once for all tables.
func effectsOf(steps []Step) (effects []mappingEffect) {
	for _, step := range steps {
		if step.Mapping == "" {
			continue
		}
		effect := mappingEffect{step: step}
		switch m, err := mapping.Compile(step.Mapping, sampleCostMax); {
		case branchesByType.MatchString(step.Mapping): // it may drop a whole table
		case err == nil && m.IsFilter():
			effect.known = true
		default:
			effect.changed, effect.known = exprcolumns.Analyze(step.Mapping).Changed()
		}
		effects = append(effects, effect)
	}
	return effects
}

// mayRetype reports whether a source's config can give steps other types than the tables have.
func mayRetype(c map[string]string) bool {
	return c[transformsKey] != "" || c[config.ValueConverter] != ""
}

// exampleOfColumn returns nil for a type that Canal JSON does not keep. Steps can get PostgreSQL's
// money as text.
func exampleOfColumn(c *record.Column) any {
	example := exampleOf(c.Family)
	if !reflect.DeepEqual(example, exampleOf(record.ParseCanalType(c.Type).Family)) {
		return nil
	}
	return example
}

// exampleOf returns a value of the type that mappings see, or nil if that varies.
func exampleOf(family record.Family) any {
	switch family {
	case record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt:
		return int64(1)
	case record.FamilyDecimal, record.FamilyNumeric, record.FamilyFloat, record.FamilyDouble:
		return 1.5
	case record.FamilyChar, record.FamilyVarchar, record.FamilyText, record.FamilyUUID, record.FamilyDate,
		record.FamilyDateTime:
		return "1"
	case record.FamilyBoolean:
		return true
	case record.FamilyBinary, record.FamilyVarbinary, record.FamilyBlob:
		return []byte("1")
	case record.FamilyTimestamp, record.FamilyInstant:
		return time.Unix(1, 0)
	}
	return nil
}

// mismatchList groups the tables that have the same mismatch.
type mismatchList []tableMismatch

type tableMismatch struct {
	mapping.Mismatch
	tables []string
}

func (l *mismatchList) add(m mapping.Mismatch, table string) {
	if at := slices.IndexFunc(*l, func(known tableMismatch) bool { return known.Mismatch == m }); at >= 0 {
		(*l)[at].tables = append((*l)[at].tables, table)
	} else {
		*l = append(*l, tableMismatch{m, []string{table}})
	}
}
