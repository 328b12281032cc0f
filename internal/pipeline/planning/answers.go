package planning

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/value"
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
	// isForAnalytics is the target's purpose.
	isForAnalytics bool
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

// clickHouseDecimal returns 0 unless the copy's column is a decimal of ClickHouse.
func (c copiedColumn) clickHouseDecimal() (digits, scale int) {
	_, _ = fmt.Sscanf(strings.TrimPrefix(c.targetType(), "Nullable("), "Decimal(%d, %d)", &digits, &scale)
	return digits, scale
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
	{
		"The copy has numbers or arrays as text in",
		"Cast them in queries. With --for analytics or for: analytics, most get a type that computes.",
		func(c copiedColumn, _ verify.Collation) bool {
			isNumber := c.Family == record.FamilyNumeric || c.Family == record.FamilyDecimal || c.Type == "money"
			isText := slices.Contains([]string{"string", "String", "Nullable(String)"}, c.targetType())
			return isText && (isNumber || c.Family == record.FamilyArray)
		},
	},
	{
		"JSON is stored, but not searchable, in", "With --for analytics or for: analytics, its members are fields.",
		func(c copiedColumn, _ verify.Collation) bool { return c.targetType() == "object" && !c.isForAnalytics },
	},
	{
		"ClickHouse cuts a quotient of decimals to the dividend's fraction digits, as in", "Use toFloat64(a) / b.",
		func(c copiedColumn, _ verify.Collation) bool {
			const quotientScale = 20
			digits, scale := c.clickHouseDecimal()
			return digits > 0 && scale < quotientScale
		},
	},
	{
		"ClickHouse does not notice if a product overflows in",
		"Multiply toFloat64(column). With --for analytics or for: analytics, most decimals get room for products.",
		func(c copiedColumn, _ verify.Collation) bool {
			// A product has the size of its factors, and the sum of their scales.
			// The server notices an overflow only in 18 digits.
			const checkedDigits, wholeDigitsMin = 18, 16
			digits, scale := c.clickHouseDecimal()
			room := 38
			if digits > room {
				room = 76
			}
			return digits > checkedDigits && 2*digits > room && room-2*scale < wholeDigitsMin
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
		check.noteDays()
		check.noteNullArrays()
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

// noteDays names the instants whose days depend on the reader's time zone. Only ClickHouse has
// types with a zone, and only for zones with known rules.
func (p answerCheck) noteDays() {
	byZone := map[string][]string{}
	for _, c := range p.columns {
		isInstant := c.Family == record.FamilyInstant || c.Family == record.FamilyTimestamp
		_, unknownZone := value.SourceOf(c.table).Location()
		followsZone := unknownZone == nil && strings.Contains(c.targetType(), "DateTime")
		if isInstant && c.table.Zone != "" && !followsZone {
			byZone[c.table.Zone] = append(byZone[c.table.Zone], c.fullName())
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(byZone)) {
		p.noteAnswers("The source counts days and hours in the time zone "+zone+", but the copy's reader may use "+
			"another one, in", byZone[zone], "Set the reader's zone, as with SET TimeZone='Asia/Jakarta' in DuckDB.")
	}
}

// noteNullArrays names the arrays whose rows would wait in ClickHouse.
func (p answerCheck) noteNullArrays() {
	var names []string
	for _, c := range p.columns {
		if c.Nullable && strings.HasPrefix(c.targetType(), "Array(") && !p.target.ReplacesValues() {
			names = append(names, c.fullName())
		}
	}
	p.noteAnswers("ClickHouse has no null array, so a table waits at a row with null in", names,
		"To store an empty array instead, set on_misfit: replace for the target. The type String keeps null.")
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
				inKey: slices.Contains(table.Key, n), isForAnalytics: t.For == connectors.PurposeAnalytics,
			})
		}
	}
	return columns
}

type sourceColumn struct{ source, schema, table, column string }

// sourceRules are the settings of SQL sources on which the answers of queries depend.
type sourceRules struct {
	collations map[sourceColumn]verify.Collation
}

// readSourceRules asks the SQL sources for their rules on the planned tables.
func (p *planRun) readSourceRules(ctx context.Context) *sourceRules {
	all := &sourceRules{collations: map[sourceColumn]verify.Collation{}}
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
			return nil
		})
		if err != nil {
			p.add(api.SeverityWarning, m.Part, connectors.Finding{
				Code: connectors.CodeCheckFailed,
			}.WithMessage("The plan has not checked the collations: %v", err))
		}
	}
	return all
}
