package migration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// The steps in this file replace statements that PostgreSQL lacks.

func pgLiteral(text string) string {
	return "E'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(text) + "'"
}

// labelsOf returns the labels of an enum as literals.
func labelsOf(enum *Part) (labels []string) {
	_ = json.Unmarshal([]byte(enum.definition), &labels) // an enum without labels has no definition
	for i := range labels {
		labels[i] = pgLiteral(labels[i])
	}
	return labels
}

func addLabels(present, wanted *Part) (statements script) {
	have, place := labelsOf(present), ""
	if len(have) > 0 {
		place = " BEFORE " + have[0]
	}
	for _, label := range labelsOf(wanted) {
		if !slices.Contains(have, label) {
			statements = append(statements, "ALTER TYPE "+wanted.Name+" ADD VALUE IF NOT EXISTS "+label+place)
		}
		place = " AFTER " + label
	}
	return statements
}

// pgReplaceEnum is the body of a DO block. Its arguments are the type and the statement that
// creates it.
const pgReplaceEnum = `DECLARE old regtype := %s; changes text[]; change text;
BEGIN
  SELECT array_agg(format(
      'ALTER TABLE %%s ALTER %%I DROP DEFAULT, ALTER %%2$I TYPE %%3$s USING %%2$I::text::%%3$s %%4$s',
      attrelid::regclass, attname, atttypid::regtype,
      format(', ALTER %%I SET DEFAULT ', attname)||CASE WHEN %[3]s THEN pg_get_expr(adbin, adrelid) END)) INTO changes
    FROM pg_attribute JOIN pg_class c ON c.oid=attrelid JOIN pg_type y ON y.oid=atttypid
      LEFT JOIN pg_attrdef ON adrelid=attrelid AND adnum=attnum
    WHERE old IN (y.oid, typelem) AND relkind IN ('r','p') AND attinhcount=0;
  changes := changes || (SELECT format('ALTER TYPE %%s OWNER TO %%s', old, typowner::regrole)
    FROM pg_type WHERE oid=old);
  EXECUTE format('ALTER TYPE %%s RENAME TO millrace_enum', old);
  EXECUTE %[2]s;
  FOREACH change IN ARRAY changes LOOP EXECUTE change; END LOOP;
  EXECUTE format('DROP TYPE %%s', old);
END`

// changeEnum adds labels. Only a new type can lack a label, or have another order.
func (m *Merge) changeEnum(present, wanted *Part) step {
	have := labelsOf(present)
	kept := slices.DeleteFunc(labelsOf(wanted), func(label string) bool { return !slices.Contains(have, label) })
	if slices.Equal(kept, have) {
		return step{Part: wanted, scripts: []script{addLabels(present, wanted)}}
	}
	keepsDefault := []string{"true"}
	for _, p := range m.wanted(kindSetting) { // an outdated default may have a dropped label
		if column, isDefault := strings.CutSuffix(p.Name, " default"); isDefault && p.Table != "" {
			keepsDefault = append(keepsDefault, fmt.Sprintf("(attrelid, quote_ident(attname))<>(%s::regclass, %s)",
				pgLiteral(p.object), pgLiteral(column)))
		}
	}
	body := fmt.Sprintf(pgReplaceEnum, pgLiteral(wanted.Name), pgLiteral(wanted.create),
		strings.Join(keepsDefault, " AND "))
	return m.around(present, script{"DO " + pgLiteral(body)})
}

// appendColumns moves columns to the end of their table. Later steps restore their properties.
func (m *Merge) appendColumns(order *Part, columns []*Part) step {
	var statements script
	alter, seen := "ALTER TABLE "+order.object+" ", map[*Part]bool{}
	for _, c := range columns {
		was := m.Base.parts[c.Key]
		expression := m.Target.byKey[Key{kindExpression, c.Table, c.Name}]
		if isOriginal := was.Target != "" && was.Target != was.Source; isOriginal || m.hasOwnUser(c) {
			return step{Part: order}
		}
		statements = append(statements, m.dropUsers(c, seen)...)
		if expression.definition != "" {
			statements = append(statements, expression.create)
			continue
		}
		statements = append(statements, alter+"ADD millrace_moved "+c.definition,
			alter+"ALTER millrace_moved TYPE "+c.definition+" USING "+c.Name, alter+"DROP "+c.Name,
			alter+"RENAME millrace_moved TO "+c.Name)
	}
	return step{Part: order, scripts: []script{statements}}
}

// storedColumns lists the columns of a table that take values.
func (m *Merge) storedColumns(table string) string {
	var names []string
	for _, p := range m.Target.in(table, kindExpression) {
		if p.definition == "" {
			names = append(names, p.Name)
		}
	}
	return strings.Join(names, ", ")
}

// moveRows returns the statements that save the rows of some tables, and those that insert them
// into another.
func (m *Merge) moveRows(to *Part, from []string) (save, restore script) {
	columns := m.storedColumns(to.Table)
	save = script{
		"SET LOCAL row_security=off", "LOCK TABLE " + to.object,
		"CREATE TEMPORARY TABLE millrace_rows ON COMMIT DROP AS SELECT " + columns + " FROM " + to.object + " LIMIT 0",
	}
	for _, table := range from {
		save = append(save, "INSERT INTO millrace_rows SELECT "+columns+" FROM "+table)
	}
	return save, script{"INSERT INTO " + to.object + " (" + columns + ") OVERRIDING SYSTEM VALUE TABLE millrace_rows"}
}

// partitionTable replaces a plain table that the sink has created by a partitioned one.
func (m *Merge) partitionTable(present, wanted *Part) step {
	hasOwn := slices.ContainsFunc(m.Target.byTable[wanted.Table], func(p *Part) bool { return m.isOwn(p.Key) })
	if present.definition != "" || hasOwn {
		return step{Part: wanted}
	}
	statements, restore := m.moveRows(wanted, []string{wanted.object})
	statements = append(statements,
		"CREATE TEMPORARY TABLE millrace_like (LIKE "+wanted.object+" INCLUDING GENERATED) ON COMMIT DROP",
		"DROP TABLE "+wanted.object,
		"CREATE TABLE "+wanted.object+" (LIKE millrace_like INCLUDING GENERATED) PARTITION BY "+wanted.definition,
		present.access)
	for _, p := range m.Source.in(wanted.Table, kindPartition) {
		statements = append(statements, p.create)
	}
	return step{Part: wanted, scripts: []script{append(statements, restore...)}}
}

// partitionSteps returns a step for each partitioned table whose partitions have changed.
func (m *Merge) partitionSteps() (steps []step) {
	seen := map[string]bool{}
	for _, p := range m.Source.of(kindPartition) {
		table := m.Target.byKey[Key{Kind: kindTable, Table: p.Table}]
		if seen[p.object] || table == nil || table.definition == "" {
			continue
		}
		seen[p.object] = true
		s := step{Part: p, partial: true}
		for _, way := range []repartition{{drops: true}, {drops: true, moves: true}, {}} {
			if statements := way.plan(m, p); len(statements) > 0 {
				s.scripts = append(s.scripts, statements)
			}
		}
		steps = append(steps, s)
	}
	return steps
}

// repartition is a way to change partitions. It loses no row: a row without a partition undoes it.
type repartition struct {
	// drops removes the partitions that the source has dropped. moves also inserts the rows of
	// changed and default partitions again.
	drops, moves bool
}

// plan returns the statements for the parent of a partition.
func (way repartition) plan(m *Merge, sibling *Part) script {
	var detach, attach script
	var emptied []string
	for _, p := range m.Source.in(sibling.Table, kindPartition) {
		if p.object == sibling.object && m.isWanted(p) && m.Target.byKey[p.Key] == nil {
			attach = append(attach, p.create)
		}
	}
	isNeeded := len(attach) > 0
	for _, p := range m.Target.in(sibling.Table, kindPartition) {
		next := m.Source.byKey[p.Key]
		switch {
		case p.object != sibling.object:
		case m.isGone(p) && slices.ContainsFunc(m.Source.of(kindTable), func(t *Part) bool { return t.object == p.Name }):
			detach, isNeeded = append(detach, p.drop), true
		case m.isGone(p) && way.drops:
			detach, emptied, isNeeded = append(detach, p.drop, "DROP TABLE "+p.Name), append(emptied, p.Name), true
		case next != nil && (m.isWanted(next) || way.moves && p.definition == "DEFAULT"):
			detach, attach, isNeeded = append(detach, p.drop), append(attach, next.alter), isNeeded || m.isWanted(next)
			if way.moves {
				detach, emptied = append(detach, "TRUNCATE "+p.Name), append(emptied, p.Name)
			}
		}
	}
	if !isNeeded {
		return nil
	}
	save, restore := m.moveRows(sibling, emptied)
	return slices.Concat(save, detach, attach, restore)
}
