package planning

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// checkTypeMatches reports the entries of types that match no column.
func (p *planRun) checkTypeMatches(t definition.Target) {
	indexes := p.tablesFor(t)
	for _, r := range definition.TypeRules(t.Types) {
		selected := definition.Matcher(r.Tables)
		column, sourceType := regexp.MustCompile("^"+r.Column+"$"), regexp.MustCompile("^"+r.SourceType+"$")
		matches := func(c record.Column) bool { return column.MatchString(c.Name) && sourceType.MatchString(c.Type) }
		if !slices.ContainsFunc(indexes, func(i int) bool {
			return selected(p.out.Tables[i].Table) && slices.ContainsFunc(p.surveyed[i].Table.Columns, matches)
		}) {
			fix := "Write table.column, where * matches any text, or a source's type without its schema. " +
				"A plan with --columns lists both."
			if strings.EqualFold(r.Key, "text") && len(p.Next.RecordSources()) > 0 {
				fix = "Write " + definition.RecordText + " for the text of files and messages."
			}
			p.add(api.SeverityWarning, t.Name, connectors.Finding{
				Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No copied column matches %q in types.", r.Key),
				Fix: fix,
			})
		}
	}
}

// typePlanner checks expressions against the types of the sources' columns.
type typePlanner struct {
	plan *planRun
	// rows has the columns of each table before the expression.
	rows [][]mapping.Column
}

// checkMapping refuses a new mapping that is certain to fail, and warns of the other mismatches.
func (c typePlanner) checkMapping(step definition.Step) {
	p := c.plan
	route := (&stored.Pipeline{Spec: p.Spec}).Route("", step.Owner)
	earlier := route[:slices.IndexFunc(route, func(s definition.Step) bool { return s.Label == step.Label })]
	isNew := !slices.ContainsFunc(definition.EveryStep(p.Old.Spec), func(old definition.Step) bool {
		return revision.SameEffect(old, step)
	})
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
func (c typePlanner) checkCondition(t definition.Target) {
	check, effects := mapping.NewTypeCheck(t.When), effectsOf((&stored.Pipeline{Spec: c.plan.Spec}).Route("", t.Name))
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
			Message: fmt.Sprintf("The expression does not fit %s: %s.", definition.Enumerate(m.tables), m.Cause),
		})
	}
}

func (c typePlanner) sourceOf(table int) stored.Member {
	return c.plan.Next.End(c.plan.out.Tables[table].Source)
}

// examples returns a value for each column of a table that reaches an expression. The value is nil
// if the column's type is uncertain there.
func (c typePlanner) examples(table int, expression string, earlier []mappingEffect) map[string]any {
	p, surveyed := c.plan, c.plan.surveyed[table]
	hasTypes := surveyed.Definition != nil && surveyed.Definition.Dialect != "" || c.sourceOf(table).AsSource().Records
	isRetyped := slices.ContainsFunc(p.Sources, func(s definition.Source) bool { return mayRetype(s.Config) }) ||
		slices.ContainsFunc(p.Targets, func(t definition.Target) bool { return t.Config[definition.TransformsKey] != "" })
	if !hasTypes || isRetyped || expansion.BranchesByType.MatchString(expression) {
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
	step    definition.Step
	changed []string
	known   bool
}

// effectsOf analyzes the mappings among steps, once for all tables.
func effectsOf(steps []definition.Step) (effects []mappingEffect) {
	for _, step := range steps {
		if step.Mapping == "" {
			continue
		}
		effect := mappingEffect{step: step}
		switch m, err := mapping.Compile(step.Mapping, definition.SampleCostMax); {
		case expansion.BranchesByType.MatchString(step.Mapping): // it may drop a whole table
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
	return c[definition.TransformsKey] != "" || c[config.ValueConverter] != ""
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
