package planning

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// copiedColumn is a source's column with its table's copy in one target.
type copiedColumn struct {
	*record.Column
	source stored.Member
	table  *record.Table
	copy   *api.PlannedCopy
	inKey  bool
}

func (c copiedColumn) fullName() string { return c.table.Database + "." + c.table.Name + "." + c.Name }

// targetType is empty if the target has not planned the column.
func (c copiedColumn) targetType() string {
	for _, planned := range c.copy.Columns {
		if planned.Name == c.Name {
			return planned.TargetType
		}
	}
	return ""
}

// queryDifferences are the rules of a source's SQL that no type of a warehouse has.
var queryDifferences = []struct {
	message, fix string
	applies      func(copiedColumn, verify.Collation) bool
}{
	{
		"Only the source ignores letter case in",
		"Compare and group by lower(column), in ClickHouse lowerUTF8(column). In a search index, use a match query.",
		func(c copiedColumn, collation verify.Collation) bool {
			name := c.Type[strings.LastIndexByte(c.Type, '.')+1:]
			return collation.IgnoresCase || strings.TrimSuffix(name, "[]") == "citext"
		},
	},
	{
		"Only the source ignores accents in",
		`Use strip_accents(column) in DuckDB, or replaceRegexpAll(normalizeUTF8NFD(column), '\\pM', '') in ClickHouse.`,
		func(_ copiedColumn, collation verify.Collation) bool { return collation.IgnoresAccents },
	},
	{
		"Only the source ignores trailing blanks in", "Compare and group by rtrim(column).",
		func(c copiedColumn, collation verify.Collation) bool {
			return collation.IgnoresBlanks && (c.Family == record.FamilyVarchar || c.Family == record.FamilyText)
		},
	},
	{
		"The copy sorts enums by their names in", "Sort by CASE column WHEN 'first' THEN 1 ... END.",
		func(c copiedColumn, _ verify.Collation) bool {
			return c.Family == record.FamilyEnum || c.Family == record.FamilyLabel
		},
	},
	{
		"Only the source drops the fraction when it divides integers, as in", "Use trunc(a / b).",
		func(c copiedColumn, _ verify.Collation) bool {
			isInteger := c.Family == record.FamilySmallInt || c.Family == record.FamilyInt || c.Family == record.FamilyBigInt
			isQuantity, hasSQL := isInteger && !c.inKey, c.copy.Query != ""
			return isQuantity && hasSQL && c.source.AsSource().WholeQuotients
		},
	},
}

// answerCheck compares the columns of one target with those of the sources.
type answerCheck struct {
	*planRun
	target  definition.Target
	columns []copiedColumn
}

// checkAnswers names the columns on which a copy's queries can give other answers than the source.
func (p *planRun) checkAnswers(ctx context.Context) {
	var rules *sourceRules
	for _, t := range p.Targets {
		if t.Endpoint.Target.Events || t.IsForApplication() {
			continue
		}
		check := answerCheck{p, t, p.copiedColumns(t)}
		check.checkPadding()
		check.checkDocuments()
		check.noteLastingPadding()
		if !slices.Contains(t.Endpoint.Target.Purposes, connectors.PurposeAnalytics) {
			continue
		}
		if rules == nil {
			rules = p.readSourceRules(ctx)
		}
		check.noteDays(rules.zones)
		check.noteDifferences(rules)
	}
}

// noteDifferences names the columns for each of queryDifferences.
func (p answerCheck) noteDifferences(rules *sourceRules) {
	for _, d := range queryDifferences {
		var names []string
		for _, c := range p.columns {
			if d.applies(c, rules.collations[sourceColumn{c.source.Part, c.table.Database, c.table.Name, c.Name}]) {
				names = append(names, c.fullName())
			}
		}
		p.noteAnswers(d.message, names, d.fix)
	}
}

// noteDays names the instants that fall on other days in the copy, because its columns are in UTC.
func (p answerCheck) noteDays(zones map[string]string) {
	for _, zone := range slices.Compact(slices.Sorted(maps.Values(zones))) {
		var names []string
		for _, c := range p.columns {
			isInstant := c.Family == record.FamilyInstant || c.Family == record.FamilyTimestamp
			if isInstant && zones[c.source.Part] == zone {
				names = append(names, c.fullName())
			}
		}
		p.noteAnswers("The source counts days and hours in the time zone "+zone+", but the copy may use UTC, in", names,
			"Use toTimeZone(column, 'ZONE') in ClickHouse, or SET TimeZone='ZONE' in DuckDB, with a name such as Asia/Jakarta.")
	}
}

// noteAnswers adds a note whose message ends with columns, unless there are none.
func (p answerCheck) noteAnswers(message string, columns []string, fix string) {
	if len(columns) > 0 {
		p.add(api.SeverityNote, p.target.Name, connectors.Finding{
			Code: connectors.CodeAnswersDiffer, Message: message + " " + expansion.EnumerateColumns(columns) + ".", Fix: fix,
		})
	}
}

func (p *planRun) copiedColumns(t definition.Target) (columns []copiedColumn) {
	for _, i := range p.tablesFor(t) {
		planned, table := p.out.Tables[i], p.surveyed[i].Table
		at := slices.IndexFunc(planned.Copies, func(c api.PlannedCopy) bool { return c.Target == t.Name })
		if at < 0 {
			continue
		}
		for n := range table.Columns {
			columns = append(columns, copiedColumn{
				Column: &table.Columns[n], source: p.Next.End(planned.Source), table: table, copy: &planned.Copies[at],
				inKey: slices.Contains(table.Key, n),
			})
		}
	}
	return columns
}

type sourceColumn struct{ source, schema, table, column string }

// sourceRules are the settings of SQL sources on which the answers of queries depend.
type sourceRules struct {
	collations map[sourceColumn]verify.Collation
	// zones has the time zones other than UTC, by source.
	zones map[string]string
}

// readSourceRules asks the SQL sources for their rules on the planned tables.
func (p *planRun) readSourceRules(ctx context.Context) *sourceRules {
	all := &sourceRules{collations: map[sourceColumn]verify.Collation{}, zones: map[string]string{}}
	for _, m := range p.Next.With(api.RoleSource) {
		schemas := map[string]bool{}
		for i, t := range p.out.Tables {
			if t.Source == m.Part {
				schemas[p.surveyed[i].Table.Database] = true
			}
		}
		err := withEnd(ctx, m, func(end *pairing.End) error {
			for schema := range schemas {
				found, err := verify.ReadCollations(ctx, end.DB.SQL, end.DB.Postgres, schema)
				if err != nil {
					return err
				}
				for name, collation := range found {
					all.collations[sourceColumn{m.Part, schema, name[0], name[1]}] = collation
				}
			}
			zone, err := verify.ReadLocalZone(ctx, end.DB.SQL, end.DB.Postgres)
			if zone != "" {
				all.zones[m.Part] = zone
			}
			return err
		})
		if err != nil {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeCheckFailed,
			}.WithMessage("The plan has not checked the collations and the time zone: %v", err))
		}
	}
	return all
}
