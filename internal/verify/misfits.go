package verify

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/misfit"
)

// Misfit names a source's column that has a value which a copy cannot hold.
type Misfit struct {
	// Probe is the index of the Probe that has found the value.
	Probe int
	Cause misfit.Cause
}

// Probe is a source's column with the limits of one of its copies.
type Probe struct {
	Column *record.Column
	Limits connectors.Limits
}

const (
	// MisfitRowsMax is the number of a table's rows that FindMisfits searches.
	MisfitRowsMax = 1_000_000
	// candidatesMax bounds the rows that cross the network, and searchSeconds the work of a server of
	// MySQL, which does not notice that a client has left.
	candidatesMax, searchSeconds = 1000, 10
)

// NeedsSearch reports whether a column of MySQL or PostgreSQL can have a value beyond the limits.
func (p Probe) NeedsSearch(dialect record.Dialect) bool {
	return p.condition(Place{Postgres: dialect == record.DialectPostgres}) != ""
}

// FindMisfits searches the first rows of a table in MySQL or PostgreSQL. It returns each cause once for a
// probe. The server selects the candidates, and package misfit judges them as the sinks do.
func FindMisfits(ctx context.Context, table Place, probes []Probe) (found []Misfit, err error) {
	var columns, conditions, values []string
	listed := map[string]bool{}
	for _, p := range probes {
		name, condition := table.quote(p.Column.Name), p.condition(table)
		if !listed[name] {
			listed[name], columns = true, append(columns, name)
		}
		conditions = append(conditions, "("+condition+")")
		values = append(values, "CASE WHEN "+condition+" THEN "+p.text(table)+" END")
	}
	query := fmt.Sprintf("SELECT /*+ MAX_EXECUTION_TIME(%d) */ %s FROM (SELECT %s FROM %s LIMIT %d) sample WHERE %s "+
		"LIMIT %d", 1000*searchSeconds, strings.Join(values, ", "), strings.Join(columns, ", "), table.Quoted(),
		MisfitRowsMax, strings.Join(conditions, " OR "), candidatesMax)
	if !table.Postgres {
		query = fmt.Sprintf("/*M!100102 SET STATEMENT max_statement_time=%d FOR */ %s", searchSeconds, query)
	}
	seen := map[Misfit]bool{}
	err = (&side{Place: table}).query(ctx, query, func(row []sql.RawBytes) {
		for i, text := range row {
			cause, _ := misfit.Check(&probes[i].Limits, text)
			if m := (Misfit{i, cause}); cause != misfit.Fits && !seen[m] {
				seen[m], found = true, append(found, m)
			}
		}
	})
	return found, err
}

// text returns the expression that prints the column.
func (p Probe) text(table Place) string {
	if table.Postgres {
		return table.quote(p.Column.Name) + "::text"
	}
	return "CONVERT(" + table.quote(p.Column.Name) + " USING utf8mb4)"
}

// condition returns SQL that is true for all values beyond the limits, and for few others. It is empty
// if the column's type has no such values.
func (p Probe) condition(table Place) string {
	c, l, text := column{Column: *p.Column}, p.Limits, p.text(table)
	longNumber := fmt.Sprintf("[1-9][0-9.]{%d,}[1-9]", l.SignificantDigits-1)
	var terms []string
	matches := func(applies bool, pattern string) {
		if applies && table.Postgres {
			terms = append(terms, text+" ~ '"+pattern+"'")
		} else if applies {
			terms = append(terms, text+" REGEXP '"+pattern+"'")
		}
	}
	switch {
	case c.is(moments...) || c.is(record.FamilyTime):
		hasDay, name := c.is(moments...), table.quote(c.Name)
		if hasDay && l.RealDays && !table.Postgres { // the date of a day that its month lacks is NULL
			terms = append(terms, name+" IS NOT NULL AND "+name+"+0<>0 AND (YEAR("+name+")=0 OR TO_DAYS("+name+") IS NULL OR "+
				"DAYOFMONTH("+name+")=0 OR DAYOFMONTH("+name+")>DAYOFMONTH(LAST_DAY("+name+")))")
		}
		matches(hasDay && l.LastYear != 0 && table.Postgres, "infinity|BC|^[0-9]{5}")
		if hasDay && l.LastYear != 0 && (l.FirstYear > 1 || l.LastYear < 9999) {
			terms = append(terms, fmt.Sprintf("left(%s,4) NOT BETWEEN '%04d' AND '%04d' AND left(%[1]s,4)<>'0000'", text,
				max(l.FirstYear, 1), min(l.LastYear, 9999)))
		}
		matches(l.DateOnly && hasDay && !c.is(record.FamilyDate), " [0:.]*[1-9]")
		digits := len("1000000") - len(strconv.FormatInt(l.Tick, 10))
		matches(l.Tick > 1 && c.Scale > digits, fmt.Sprintf("[.][0-9]{%d}0*[1-9]", digits))
	case c.is(decimal...) || c.is(float...):
		matches(l.Finite && table.Postgres && c.Type != "money", "NaN|Infinity")
		mayBeLonger := !c.is(record.FamilyDecimal) || c.Scale > l.Scale || c.Length-c.Scale > l.Digits-l.Scale
		matches(l.Digits > 0 && mayBeLonger,
			fmt.Sprintf("[.][0-9]{%d}0*[1-9]|^-?[1-9][0-9]{%d}|e", min(l.Scale, 255), min(l.Digits-l.Scale, 255)))
		mayHaveMore := c.is(decimal...) && c.Type != "money" && (c.Length == 0 || c.Length > l.SignificantDigits)
		matches(l.SignificantDigits > 0 && mayHaveMore, longNumber)
	case c.is(record.FamilyJSON) || c.is(texts...):
		if l.NoNUL && !table.Postgres && c.is(texts...) {
			terms = append(terms, "INSTR(CAST("+text+" AS BINARY),0x00)>0")
		}
		matches(l.NoEscapedNUL && c.Type != "jsonb", "u0000")
		matches(l.JSONDoubles && c.is(record.FamilyJSON), "[0-9.]{16}")
		matches(l.SignificantDigits > 0 && c.is(record.FamilyJSON), longNumber)
		if l.JSONDepth > 0 && c.is(record.FamilyJSON) {
			terms = append(terms, p.deeperThan(table, l.JSONDepth))
		}
	}
	return strings.Join(terms, " OR ")
}

// deeperThan returns SQL that is true for JSON with more levels of arrays and objects.
func (p Probe) deeperThan(table Place, levels int) string {
	name := table.quote(p.Column.Name)
	switch {
	case !table.Postgres:
		return fmt.Sprintf("JSON_DEPTH(%s)>%d", name, levels)
	case p.Column.Type == "jsonb":
		return fmt.Sprintf("jsonb_path_exists(%s, 'strict $.**{%d}')", name, levels)
	}
	// Not every json converts to jsonb, so this counts all brackets.
	return fmt.Sprintf("length(%[1]s::text)-length(translate(%[1]s::text, '[{', ''))>%d", name, levels)
}
