package cutover

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// sourceSequence is a sequence of PostgreSQL or MariaDB.
type sourceSequence struct {
	schema, name string
	// spellings are the forms of the name in the source's expressions.
	spellings []string
	// options are the clauses of CREATE SEQUENCE that both dialects have, and declared is PostgreSQL's type.
	options, declared string
	// owner is the table that owns the sequence, as schema.name.
	owner    string
	identity bool
	// copy is the quoted name in the target, once the sequence exists there.
	copy string
}

const (
	pgSequencesQuery = `SELECT nspname, relname, seqrelid::regclass::text, format('%I.%I', nspname, relname),
  concat('INCREMENT BY ', seqincrement, ' START WITH ', seqstart,
    ' MINVALUE '||nullif(seqmin, -9223372036854775808), ' MAXVALUE '||nullif(seqmax, 9223372036854775807),
    CASE WHEN seqcycle THEN ' CYCLE' END), format_type(seqtypid, NULL),
  (SELECT m.nspname||'.'||o.relname FROM pg_class o JOIN pg_namespace m ON m.oid=o.relnamespace WHERE o.oid=refobjid),
  deptype::text
FROM pg_sequence JOIN pg_class c ON c.oid=seqrelid JOIN pg_namespace n ON n.oid=relnamespace
  LEFT JOIN pg_depend ON classid='pg_class'::regclass AND objid=seqrelid AND refclassid=classid AND deptype IN ('a','i')
ORDER BY 1, 2`

	mariaSequenceOptions = `SELECT CONCAT('INCREMENT BY ', IF(increment=0, 1, increment), ' START WITH ', start_value,
  ' MINVALUE ', minimum_value, ' MAXVALUE ', maximum_value, IF(cycle_option, ' CYCLE', '')) FROM `
)

var (
	nextValueSQL = regexp.MustCompile(`nextval\((?:\(?'((?:[^']|'')+)'(?:::[a-z ]+\))?::regclass|(` +
		mysqlIdentifier + `\.` + mysqlIdentifier + `))\)`)
	autoIncrementSQL = regexp.MustCompile(`\n\)[^'\n]* AUTO_INCREMENT=(\d+)`)
)

// sequenceMover creates the target's sequences and counters, and advances them beyond the source's.
type sequenceMover struct {
	Databases
	session     *ddlSession
	report      *report
	tables      tableList
	copies      copyList
	catalog     *sourceCatalog
	application bool
	// list has the source's sequences after readSequences.
	list sequenceList
}

func (m *sequenceMover) readSequences(ctx context.Context) (err error) {
	m.list, err = m.Source.sequences(ctx, m.tables.schemas())
	return err
}

// sequenceList has the sequences of one database.
type sequenceList []*sourceSequence

// sequences returns at least the sequences of some schemas.
func (d *Pool) sequences(ctx context.Context, schemas []string) (list sequenceList, _ error) {
	if d.Postgres {
		rows, err := d.texts(ctx, pgSequencesQuery)
		for _, v := range rows {
			list = append(list, &sourceSequence{
				schema: v[0], name: v[1], spellings: v[2:4], options: v[4], declared: v[5], owner: v[6], identity: v[7] == "i",
			})
		}
		return list, err
	}
	const query = "SELECT table_name FROM information_schema.tables WHERE table_type='SEQUENCE' AND table_schema=?"
	for _, schema := range schemas {
		rows, err := d.texts(ctx, query, schema)
		if err != nil {
			return list, err
		}
		for _, v := range rows {
			quoted := d.identifier(schema, v[0])
			s := &sourceSequence{schema: schema, name: v[0], spellings: []string{quoted}, declared: "bigint"}
			if err := d.QueryRowContext(ctx, mariaSequenceOptions+quoted).Scan(&s.options); err != nil {
				return list, err
			}
			list = append(list, s)
		}
	}
	return list, nil
}

// named returns the sequence with a spelling, or nil.
func (list sequenceList) named(spelling string) *sourceSequence {
	for _, s := range list {
		if slices.Contains(s.spellings, spelling) {
			return s
		}
	}
	return nil
}

// usedBy returns the first sequence that an expression uses, or nil.
func (list sequenceList) usedBy(expression string) *sourceSequence {
	m := nextValueSQL.FindStringSubmatch(expression)
	if m == nil {
		return nil
	}
	// A name that is cast from text keeps its author's spelling.
	name := strings.ReplaceAll(m[1], "''", "'") + m[2]
	unquoted := strings.ReplaceAll(name, `"`, "")
	return cmp.Or(list.named(name), list.named(unquoted), list.named(strings.ToLower(name)))
}

// find returns the sequence for the first of some names that a schema has, in any case, or nil.
func (list sequenceList) find(schema string, names ...string) *sourceSequence {
	for _, name := range names {
		for _, s := range list {
			if s.schema == schema && strings.EqualFold(s.name, name) {
				return s
			}
		}
	}
	return nil
}

// renameSequences makes an expression use the target's sequences. known is false if the target lacks one.
func (m *sequenceMover) renameSequences(expression string) (renamed string, known bool) {
	known = true
	renamed = nextValueSQL.ReplaceAllStringFunc(expression, func(call string) string {
		switch s := m.list.usedBy(call); {
		case s == nil || s.copy == "":
			known = false
			return call
		case m.Target.Postgres:
			return "nextval(" + m.Target.literal(s.copy) + ")"
		default:
			return "nextval(" + s.copy + ")"
		}
	})
	return renamed, known
}

// moveSequences creates the sequences that copied tables use, and those without an owner in the tables' schemas.
func (m *sequenceMover) moveSequences(ctx context.Context) error {
	if err := m.readSequences(ctx); err != nil {
		return fmt.Errorf("cannot read the source's sequences: %w", err)
	}
	for _, p := range m.placeSequences() {
		m.moveSequence(ctx, p.sequence, p.name)
	}
	m.moveLoneSequences(ctx)
	return nil
}

// placedSequence is a sequence of the source with its quoted name in the target.
type placedSequence struct {
	sequence *sourceSequence
	name     string
}

// placeSequences chooses the sequences that stand beside the copies, and gives each its own name.
func (m *sequenceMover) placeSequences() (placed []placedSequence) {
	users, neighbours := map[*sourceSequence]*cutoverTable{}, map[string]*cutoverTable{}
	for _, t := range slices.Backward(m.copies) {
		neighbours[t.Table.Database] = t
		for _, d := range t.Definition.Columns {
			users[m.list.usedBy(d.Default)] = t
		}
	}
	taken := map[string]bool{}
	for _, s := range m.list {
		beside := m.copies.find(s.owner)
		if s.owner == "" {
			beside = neighbours[s.schema]
		}
		if beside = cmp.Or(beside, users[s]); beside == nil || s.identity || s.owner != "" && !m.Target.Postgres {
			continue // it is not needed, or moveCounters makes it a part of its column
		}
		name := m.Target.identifier(beside.Schema, s.name)
		if taken[name] { // routes have put two schemas into one
			name = m.Target.identifier(beside.Schema, spareName(beside, s.name, s.schema))
		}
		taken[name] = true
		placed = append(placed, placedSequence{s, name})
	}
	return placed
}

// moveLoneSequences creates the sequences of the schemas without tables. The application may not
// need them, so the user can accept a failure.
func (m *sequenceMover) moveLoneSequences(ctx context.Context) {
	schemas := m.tables.schemas()
	for _, s := range m.list {
		places := m.catalog.places[s.schema]
		if s.copy != "" || s.owner != "" || len(places) == 0 || slices.Contains(schemas, s.schema) ||
			!slices.Contains(m.catalog.wanted, catalogEntry{kind: "sequence", schema: s.schema, name: s.name}) {
			continue
		}
		if m.Target.Postgres { // moveSequence reports a schema that is still missing
			_ = m.session.exec(ctx, "CREATE SCHEMA IF NOT EXISTS "+m.Target.identifier(places[0]))
		}
		m.moveSequence(ctx, s, m.Target.identifier(places[0], s.name))
		m.report.objects[len(m.report.objects)-1].Failed = false
	}
}

func (m *sequenceMover) moveSequence(ctx context.Context, s *sourceSequence, name string) {
	o := SchemaObject{Kind: "sequence", Name: s.schema + "." + s.name}
	create := "CREATE SEQUENCE IF NOT EXISTS " + name + " " + s.options
	if m.Target.Postgres {
		create += " AS " + s.declared
	}
	err := m.session.exec(ctx, create)
	if err == nil {
		s.copy, err = name, m.copyPosition(ctx, s, name)
	}
	if !m.Target.Postgres && unsupportedDDL(err) {
		m.report.leave(o, "MySQL has no sequences")
	} else {
		m.report.note(o, err)
	}
}

// sequencePosition returns a sequence's latest value. used is false if that value is still to be given out.
func (m *sequenceMover) sequencePosition(ctx context.Context, s *sourceSequence) (value int64, used bool, err error) {
	query, name := "SELECT next_not_cached_value, 0 FROM ", m.Source.identifier(s.schema, s.name)
	if m.Source.Postgres {
		query = "SELECT last_value, is_called FROM "
	}
	if err := m.Source.QueryRowContext(ctx, query+name).Scan(&value, &used); err != nil {
		return 0, false, fmt.Errorf("cannot read the sequence: %w; grant the source's user SELECT ON %s", err, name)
	}
	return value, used, nil
}

func (m *sequenceMover) copyPosition(ctx context.Context, s *sourceSequence, name string) error {
	value, used, err := m.sequencePosition(ctx, s)
	if err != nil {
		return err
	}
	return m.advanceSequence(ctx, name, strconv.FormatInt(value, 10), used)
}

// advanceSequence sets a sequence of the target to the value of an expression, but never moves it back.
func (m *sequenceMover) advanceSequence(ctx context.Context, name, value string, used bool) error {
	if !m.Target.Postgres {
		return m.session.exec(ctx, fmt.Sprintf("DO SETVAL(%s, %s, %t)", name, value, used))
	}
	return m.session.exec(ctx, fmt.Sprintf(`SELECT setval(seqrelid, v::bigint, %[4]t)
FROM %[1]s s, pg_sequence, LATERAL (SELECT (%[3]s)::numeric) wanted(v)
WHERE seqrelid=%[2]s::regclass AND v BETWEEN seqmin AND seqmax
  AND ((v-last_value)*seqincrement>0 OR v=last_value AND NOT is_called)`, name, m.Target.literal(name), value, used))
}

// moveCounters lets auto-increment, serial and identity columns continue after the source's latest value.
func (m *sequenceMover) moveCounters(ctx context.Context, t *cutoverTable) error {
	for _, d := range t.Definition.Columns {
		from, to := t.source.find(d.Name), t.target.find(d.Name)
		if !d.AutoIncrement || from == nil || to == nil {
			continue
		}
		s := cmp.Or(m.list.usedBy(d.Default), m.list.named(from.sequence))
		switch o := t.object("counter", d.Name); {
		case s == nil && m.Source.Postgres:
			m.report.note(o, fmt.Errorf("cannot find the sequence of %s; name it with its schema in the default", d.Default))
		case m.Target.Postgres:
			m.report.note(o, m.movePostgresCounter(ctx, t, s, from, to))
		default:
			m.report.note(o, m.moveMySQLCounter(ctx, t, s))
		}
		if from.extra == "a" && to.extra != "a" { // the sink could no longer write the column
			m.report.remark(t.object("generated always", d.Name), "the copy generates values by default, but accepts given ones")
		}
		if s != nil && !m.Target.Postgres && (s.owner == "" || !strings.HasPrefix(s.options, "INCREMENT BY 1 ")) {
			m.report.leave(t.object("use of sequence", d.Name),
				"the column has its own counter with steps of 1 in place of "+s.name)
		}
	}
	return nil
}

// nextAutoIncrement returns the counter of a MySQL table.
func (m *sequenceMover) nextAutoIncrement(ctx context.Context, t *cutoverTable) (string, error) {
	declaration, err := m.showCreate(ctx, t)
	return autoIncrementOf(declaration), err
}

// autoIncrementOf returns the counter in the result of SHOW CREATE TABLE, which omits the value 1.
func autoIncrementOf(declaration string) string {
	if match := autoIncrementSQL.FindStringSubmatch(declaration); match != nil {
		return match[1]
	}
	return "1"
}

// autoIncrementAfter returns the counter that continues after a result of sequencePosition.
func autoIncrementAfter(value int64, used bool) int64 {
	if used {
		value++
	}
	return max(value, 1)
}

// moveMySQLCounter sets AUTO_INCREMENT, which the server keeps above the largest value. s is nil for a MySQL source.
func (m *sequenceMover) moveMySQLCounter(ctx context.Context, t *cutoverTable, s *sourceSequence) error {
	set := "ALTER TABLE " + t.quoted + " AUTO_INCREMENT="
	if s == nil {
		next, err := m.nextAutoIncrement(ctx, t)
		if err != nil {
			return err
		}
		return m.session.exec(ctx, set+next)
	}
	value, used, err := m.sequencePosition(ctx, s)
	if err != nil {
		return err
	}
	return m.session.exec(ctx, set+strconv.FormatInt(autoIncrementAfter(value, used), 10))
}

// movePostgresCounter gives a column its sequence, and sets it. s is nil for a MySQL source.
func (m *sequenceMover) movePostgresCounter(ctx context.Context, t *cutoverTable, s *sourceSequence,
	from, to *catalogColumn,
) error {
	if s != nil && !s.identity && (from.sequence == "" || s.copy == "") {
		return nil // moveSequences has set or reported it
	}
	column, name := m.Target.identifier(to.name), to.sequence
	if name == "" && s == nil && to.hasDefault {
		var err error
		if name, err = m.defaultSequence(ctx, t, to); err != nil {
			return err
		}
	}
	if name == "" {
		if err := m.session.exec(ctx, m.counterStatements(t, s, to)...); err != nil {
			return err
		}
		const query = "SELECT pg_get_serial_sequence($1, $2)"
		if err := m.session.conn.QueryRowContext(ctx, query, t.quoted, to.name).Scan(&name); err != nil {
			return err
		}
	}
	if s != nil {
		return m.copyPosition(ctx, s, name)
	}
	next, err := m.nextAutoIncrement(ctx, t)
	if err != nil {
		return err
	}
	return m.advanceSequence(ctx, name, "SELECT greatest("+next+"-1, max("+column+")) FROM "+t.quoted, true)
}

// defaultSequence returns the quoted name of the sequence that a user has given to a column of
// PostgreSQL as its default, or "".
func (m *sequenceMover) defaultSequence(ctx context.Context, t *cutoverTable, to *catalogColumn) (string, error) {
	own, err := m.Target.sequences(ctx, nil)
	if err != nil {
		return "", err
	}
	defaults, err := m.Target.askCatalog(ctx, columnDefaults, t.Schema, t.Name)
	for _, v := range defaults {
		if s := own.usedBy(v[1]); s != nil && v[0] == to.name {
			return m.Target.identifier(s.schema, s.name), nil
		}
	}
	return "", err
}

// counterStatements returns the ways to make a column of PostgreSQL own a sequence.
func (m *sequenceMover) counterStatements(t *cutoverTable, s *sourceSequence, to *catalogColumn) (list []string) {
	column := m.Target.identifier(to.name)
	alter, owned := "ALTER TABLE "+t.quoted+" ALTER COLUMN "+column, " OWNED BY "+t.quoted+"."+column
	switch {
	case s == nil: // an identity cannot have the type numeric, which bigint unsigned becomes
		names := []string{t.Name + "_" + to.name + "_seq", spareName(t, to.name+"_seq", nil)}
		if !m.application { // applications expect the name that serial gives
			names = names[1:]
		}
		for _, name := range names {
			name = m.Target.identifier(t.Schema, name)
			list = append(list, "CREATE SEQUENCE "+name+owned+"; "+alter+" SET DEFAULT nextval("+m.Target.literal(name)+")")
		}
		return list
	case s.identity:
		return []string{alter + " ADD GENERATED BY DEFAULT AS IDENTITY (" + s.options + ")"}
	}
	return []string{"ALTER SEQUENCE " + s.copy + owned}
}

// pgUsedSequences returns the columns of a table whose defaults use a sequence, with that sequence.
const pgUsedSequences = `SELECT attname, format('%I.%I', nspname, relname) FROM pg_attrdef d
  JOIN pg_attribute ON attrelid=adrelid AND attnum=adnum
  JOIN pg_depend ON classid='pg_attrdef'::regclass AND objid=d.oid AND refclassid='pg_class'::regclass
  JOIN pg_class s ON s.oid=refobjid AND relkind='S' JOIN pg_namespace n ON n.oid=relnamespace
WHERE adrelid=to_regclass($1)`

// moveUsedSequences advances the sequences that the target's defaults use, whatever their names.
func (m *sequenceMover) moveUsedSequences(ctx context.Context, t *cutoverTable) error {
	if !m.Target.Postgres {
		return nil
	}
	rows, err := m.Target.texts(ctx, pgUsedSequences, t.quoted)
	for _, d := range t.Definition.Columns {
		to := t.target.find(d.Name)
		at := slices.IndexFunc(rows, func(v []string) bool { return to != nil && v[0] == to.name })
		if at < 0 {
			continue
		}
		to.sequence = rows[at][1] // otherwise moveCounters would create one
		if s := m.list.usedBy(d.Default); s != nil {
			if err := m.copyPosition(ctx, s, to.sequence); err != nil {
				m.report.note(t.object("counter", d.Name), err)
			}
		}
	}
	return err
}
