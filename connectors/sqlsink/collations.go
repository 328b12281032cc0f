package sqlsink

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/collation"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// Between MySQL and MariaDB, the columns of a new copy get their source's collations. A key gets only
// an exact one, because a similar one could merge rows. The key of a history or of soft deletes compares
// bytes, because these tables keep a row for each former spelling.

// columnCollation is the choice for one text column.
type columnCollation struct {
	// own is the copy's collation. It is empty if the copy compares bytes.
	source, own string
	// exact is true if the copy compares as the source does.
	exact, inKey bool
}

// tableCollations has the choices for a table, by the target's names of its columns.
type tableCollations map[string]columnCollation

// chooseCollations decides for the columns of src. declared has the source's collations.
func chooseCollations(
	known collation.Set, src *record.Table, declared map[string]string, shape tables.Shape,
) tableCollations {
	chosen := tableCollations{}
	for i := range src.Columns {
		column := &src.Columns[i]
		c := columnCollation{source: declared[column.Name], inKey: slices.Contains(src.Key, i)}
		if c.source == "" || tables.Chosen(column) != "" {
			continue
		}
		c.own, c.exact = known.ForCopy(c.source)
		c.exact = c.exact || column.Type == "longtext" && c.source == "utf8mb4_bin" // MariaDB's JSON
		hasMembers := len(tables.ParseType(column.Type).Members) > 0
		foldsMembers := hasMembers && !c.exact && strings.ContainsFunc(column.Type, func(r rune) bool { return r >= 0x80 })
		if c.own != "" && c.inKey && !c.exact && !hasMembers { // it needs the source's character set, too
			c.own = known.Exact(c.source)
			c.exact = c.own != ""
		}
		if c.own != "" && (foldsMembers || c.inKey && (shape != tables.Mirror || hasMembers)) {
			c.own, c.exact = "", false
		}
		chosen[column.Name] = c
	}
	return chosen
}

// clause returns the text that follows the type of a new column.
func (c tableCollations) clause(column, typ string) string {
	base := tables.ParseType(typ).Base
	isText := strings.HasSuffix(base, "char") || strings.HasSuffix(base, "text") || base == "enum" || base == "set"
	if own := c[column].own; own != "" && isText {
		return " COLLATE " + own
	}
	return ""
}

// splitCollation returns the collation of a column in MySQL, and its other attributes.
func splitCollation(c *sqldb.Column) (name, rest string) {
	if after, ok := strings.CutPrefix(c.Attributes, " COLLATE "); ok {
		name, rest, _ = strings.Cut(after, " ")
	}
	return name, rest
}

// collator applies the choices to the tables of one server.
type collator struct {
	*session
	names *tableNamer
	known collation.Set
	// definition is that of the present table event.
	definition *connectors.TableDefinition
}

// choose returns nil unless both sides are MySQL or MariaDB.
func (t *collator) choose(ctx context.Context, src *record.Table) (tableCollations, error) {
	if t.definition == nil || t.definition.Dialect == "postgres" || isPostgres(t.dialect) || t.choices.installed != nil {
		return nil, nil
	}
	declared := t.declared()
	if t.known == nil && len(declared) > 0 {
		rows, err := t.db.Texts(ctx, collation.Query)
		if err != nil {
			return nil, t.failure("list collations", err)
		}
		t.known = collation.SetOf(rows)
	}
	return chooseCollations(t.known, src, declared, t.following.Shape), nil
}

// declared returns the source's collations, by the target's names of the columns.
func (t *collator) declared() map[string]string {
	declared := map[string]string{}
	for _, c := range cmp.Or(t.definition, &connectors.TableDefinition{}).Columns {
		if c.Collation != "" {
			declared[t.names.columnName(c.Name)] = c.Collation
		}
	}
	return declared
}

func (t *collator) wanted(c columnCollation) string {
	return cmp.Or(c.own, t.known.Nearest("utf8mb4_0900_bin"))
}

// outdated returns the columns that have neither their source's collation nor the chosen one. For a
// key, only the source's very collation counts.
func (t *collator) outdated(tgt *sqldb.Table, chosen tableCollations) (list []*sqldb.Column) {
	for i := range tgt.Columns {
		to := &tgt.Columns[i]
		c, isChosen := chosen[to.Name]
		have, _ := splitCollation(to)
		sources := t.known.Nearest(c.source)
		if c.inKey {
			sources = t.known.Exact(c.source)
		}
		// A column that leaves the key changes afterwards, because its values may be equal then.
		isRight := have == "" || have == t.wanted(c) || have == sources || to.Key && !c.inKey
		if isChosen && !isRight {
			list = append(list, to)
		}
	}
	return list
}

// modifyClauses leaves out the columns that would lose an attribute, such as a comment.
func (t *collator) modifyClauses(columns []*sqldb.Column, chosen tableCollations) string {
	var clauses []string
	for _, to := range columns {
		if _, rest := splitCollation(to); !to.Special {
			clauses = append(clauses,
				"MODIFY "+t.dialect.Column(to.Name)+" "+to.Text+" COLLATE "+t.wanted(chosen[to.Name])+" "+rest)
		}
	}
	return strings.Join(clauses, ", ")
}

// describeOutdated returns the finding for a table that compares text unlike its source. An
// application's table has none, because the cut-over sets its collations.
func (t *collator) describeOutdated(source string, tgt *sqldb.Table, chosen tableCollations) []connectors.Finding {
	columns := t.outdated(tgt, chosen)
	if len(columns) == 0 || t.choices.application || t.migrates {
		return nil
	}
	var names []string
	for _, to := range columns {
		names = append(names, to.Name+" ("+chosen[to.Name].source+")")
	}
	fix := "give the columns these collations;"
	if clauses := t.modifyClauses(columns, chosen); clauses != "" {
		fix = "ALTER TABLE " + t.dialect.Quote(tgt.Name) + " " + clauses + ";"
	}
	return []connectors.Finding{{
		Code: connectors.CodeAnswersDiffer, Table: source, Fix: fix + " the table's next reload ends this warning",
		Message: fmt.Sprintf("Table %s lacks the source's collation in %s, so filters and groups may treat letter case "+
			"differently", tgt.Name, listSome(names)),
	}}
}

func listSome(names []string) string {
	const shown = 40
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// foldAnswerFindings keeps the first findings of describeOutdated, and names the other tables in
// one. Hundreds of them would push urgent findings out of the status.
func foldAnswerFindings(all []connectors.Finding) []connectors.Finding {
	const shown = 3
	var names []string
	all = slices.DeleteFunc(all, func(f connectors.Finding) bool {
		if f.Code != connectors.CodeAnswersDiffer {
			return false
		}
		names = append(names, f.Table)
		return len(names) > shown
	})
	if len(names) <= shown {
		return all
	}
	return append(all, connectors.Finding{
		Code:    connectors.CodeAnswersDiffer,
		Message: "The copies of these tables lack the source's collations too: " + listSome(names[shown:]),
		Fix:     "correct the other tables, and the status shows the next statements; a new target gets the collations",
	})
}

// collationPlan collects the columns that will compare unlike their sources.
type collationPlan struct {
	collator
	keys, others []string
}

// add takes a table without columns for a copy that does not exist yet.
func (p *collationPlan) add(ctx context.Context, table connectors.SurveyedTable, src *record.Table, tgt *sqldb.Table,
) error {
	chosen, err := p.choose(ctx, src)
	for _, name := range slices.Sorted(maps.Keys(chosen)) {
		c := chosen[name]
		own := p.wanted(c)
		if to := tgt.Column(name); to != nil {
			own, _ = splitCollation(to)
		}
		switch column := table.Table.Name + "." + name; {
		case p.choices.application, p.migrates: // a cut-over gives both sides the same collations
		case own == "", collation.Same(c.source, own), c.exact && own == p.wanted(c):
		case c.inKey && collation.IsBytewise(own):
			forQueries, _ := p.known.ForCopy(c.source)
			p.keys = append(p.keys, column+" ("+cmp.Or(forQueries, "utf8mb4_bin")+")")
		default:
			p.others = append(p.others, column+" ("+own+" for "+c.source+")")
		}
	}
	return err
}

func (p *collationPlan) findings() (found []connectors.Finding) {
	if len(p.keys) > 0 {
		found = append(found, connectors.Finding{
			Code: connectors.CodeAnswersDiffer,
			Message: "These key columns compare bytes in the copy, so that no rows merge. Letter case and trailing spaces " +
				"count there, whatever the source's collation: " + listSome(p.keys) + ".",
			Fix: "Write COLLATE and the named collation after the column in queries. A cut-over sets the source's.",
		})
	}
	if len(p.others) > 0 {
		found = append(found, connectors.Finding{
			Code: connectors.CodeAnswersDiffer,
			Message: "These columns have another collation in the copy, which may compare some letters or trailing spaces " +
				"differently: " + listSome(p.others) + ".",
			Fix: "If the target's server has the source's collation, set it with ALTER TABLE ... MODIFY, which the sink " +
				"keeps. Otherwise choose one with COLLATE in queries.",
		})
	}
	return found
}
