package fuzzsql

import (
	"fmt"
	"slices"
	"strings"
)

// pgDialect makes statements for PostgreSQL.
type pgDialect struct {
	numbers
	tables  []*pgTable
	schemas []string
	names   int
	open    [sessions]*pgTable
	queue   []op // what follows the last one in any case
}

// pgTable is a table with its schema, and those that go or are emptied with it.
type pgTable struct {
	myTable
	schema string
	// family: it has partitions, is inherited from, or others refer to it.
	family bool
	// untold: rows have changed without an event, since a column got another name, or each row a value of its own.
	untold bool
	keyed  bool // it has a primary key
}

func (d *pgDialect) quote(name string) string { return `"` + doubled(name, `"`) + `"` }

func (d *pgDialect) ref(t *pgTable) string { return d.quote(t.schema) + "." + d.quote(t.name) }

// newName is one that may differ from another in its case only.
func (d *pgDialect) newName() string {
	d.names++
	if d.chance(2) { // a name that MySQL can't have
		return fmt.Sprint("😀", d.names)
	}
	return fmt.Sprintf(one(d.r, "c%d", "C%d", "größe%d", "中文%d", "a b%d", "a.b%d", "select%d", `d"%d`, "x'%d", "$%d"),
		d.names)
}

func (d *pgDialect) ddl(then func(), statements ...string) op {
	o := op{then: then}
	for _, s := range statements {
		o.steps = append(o.steps, step{
			sql:   noise(d.r, s, " /* c */ ", "\n", " /* it's /* in */ */ ", " -- x\n"),
			event: true,
		})
	}
	return o
}

// create makes a table, which may have partitions, inherit from another one or refer to it.
func (d *pgDialect) create() op {
	t := &pgTable{schema: one(d.r, d.schemas...), name: d.newName()}
	cols := []string{}
	for range 1 + d.r.IntN(6) {
		c := myColumn{d.newName(), d.newType()}
		t.columns, cols = append(t.columns, c), append(cols, d.quote(c.name)+" "+c.decl)
	}
	rest, end := one(d.r, ", PRIMARY KEY (rid)", ", PRIMARY KEY (rid,ver)", "", ", UNIQUE (rid)"), ""
	if d.chance(25) { // another column has the key's name but for the case
		cols, rest = append(cols, `"RID" int`), ", UNIQUE (rid)"
	}
	name := d.ref(t)
	statements := []string{}
	add := func() { d.tables = append(d.tables, t) }
	var parent *pgTable
	if len(d.tables) > 0 {
		parent = one(d.r, d.tables...)
	}
	switch {
	case d.chance(12):
		t.family, rest, end = true, ", PRIMARY KEY (rid,ver)", " PARTITION BY HASH ("+one(d.r, "rid", "ver")+")"
		for i := range 2 {
			part := d.quote(t.schema) + "." + d.quote(fmt.Sprint(t.name, "p", i))
			statements = append(statements, fmt.Sprintf("CREATE TABLE %s PARTITION OF %s FOR VALUES WITH (MODULUS 2, "+
				"REMAINDER %d)", part, name, i), "ALTER TABLE "+part+" REPLICA IDENTITY FULL")
		}
	case parent != nil && d.chance(10):
		t.columns, end = append(t.columns, parent.columns...), " INHERITS ("+d.ref(parent)+")"
		add = func() { d.tables, parent.family = append(d.tables, t), true }
	case parent != nil && d.chance(10):
		c := myColumn{d.newName(), myType{
			decl:   "int REFERENCES " + d.ref(parent) + " (rid) ON DELETE CASCADE",
			values: []string{"(SELECT min(rid) FROM " + d.ref(parent) + ")"},
		}}
		cols = append(cols, d.quote(c.name)+" "+c.decl)
		add = func() { d.tables, parent.family = append(d.tables, t), true }
	}
	cols = slices.Insert(cols, d.r.IntN(len(cols)+1), "rid int NOT NULL", "ver int NOT NULL")
	statements = slices.Insert(statements, 0, "CREATE TABLE "+name+" ("+strings.Join(cols, ", ")+rest+")"+end)
	if !strings.Contains(rest, "PRIMARY") || d.chance(60) {
		statements = append(statements, "ALTER TABLE "+name+" REPLICA IDENTITY FULL")
	}
	t.keyed = strings.Contains(rest, "PRIMARY")
	// In one transaction: a connector that begins must not see the table without its identity.
	return d.ddl(add, strings.Join(statements, "; "))
}

func (d *pgDialect) begin() []op {
	d.schemas = []string{"public", "public", "s.1"}
	return []op{d.ddl(nil, `CREATE SCHEMA "s.1"`), d.create(), d.create(), d.create(), d.create()}
}

// change alters a table, or does away with it or its rows.
func (d *pgDialect) change(t *pgTable) op {
	name := d.ref(t)
	without := func() { d.tables = slices.DeleteFunc(d.tables, func(x *pgTable) bool { return x == t }) }
	switch k := d.r.IntN(14); {
	case k == 0 && t.family:
		o := d.ddl(nil, "TRUNCATE "+name+" CASCADE")
		o.steps[0].cascades = true
		return o
	case k == 0:
		o := d.ddl(func() { t.rows = nil }, "TRUNCATE "+one(d.r, "", "TABLE ")+name+one(d.r, "", " RESTART IDENTITY"))
		o.steps[0].empties, o.steps[0].truncates = name, true
		return o
	case k == 1:
		return d.create()
	case k == 2 && len(d.tables) > 2:
		o := d.ddl(without, "DROP TABLE "+name+" CASCADE")
		o.steps[0].cascades = true
		return o
	case k == 3:
		fresh := d.newName()
		return d.ddl(func() { t.name, t.untold = fresh, true }, "ALTER TABLE "+name+" RENAME TO "+d.quote(fresh))
	case k == 4:
		schema := one(d.r, d.schemas...)
		return d.ddl(func() { t.schema, t.untold = schema, true }, "ALTER TABLE "+name+" SET SCHEMA "+d.quote(schema))
	case k == 5:
		old, fresh := d.schemas[2], d.newName()
		return d.ddl(func() {
			d.schemas[2] = fresh
			for _, t := range d.tables {
				if t.schema == old {
					t.schema, t.untold = fresh, true
				}
			}
		}, "ALTER SCHEMA "+d.quote(old)+" RENAME TO "+d.quote(fresh))
	case k == 6:
		// Rows that are written anew have their values, and the catalog forgets what it had filled in for them.
		o := d.ddl(func() { t.untold = true }, one(d.r, "VACUUM FULL ", "ANALYZE ")+name)
		if t.keyed {
			o.steps = append(o.steps, d.ddl(nil, "ALTER TABLE "+name+" REPLICA IDENTITY "+one(d.r, "FULL", "DEFAULT")).steps...)
		}
		return o
	}
	return d.alter(t)
}

// alter changes the columns of a table.
func (d *pgDialect) alter(t *pgTable) op {
	name := "ALTER TABLE " + d.ref(t)
	if len(t.columns) == 0 || d.chance(40) {
		c := myColumn{d.newName(), d.newType()}
		return d.ddl(func() { t.columns, t.untold = append(t.columns, c), t.untold || c.fixed },
			name+" ADD "+d.quote(c.name)+" "+c.decl)
	}
	i := d.r.IntN(len(t.columns))
	c := t.columns[i]
	quoted := d.quote(c.name)
	switch d.r.IntN(6) {
	case 0:
		return d.ddl(func() { t.columns = slices.Delete(t.columns, i, i+1) }, name+" DROP "+quoted)
	case 1:
		fresh := d.newName()
		return d.ddl(func() { t.columns[i].name, t.untold = fresh, true }, name+" RENAME "+quoted+" TO "+d.quote(fresh))
	case 2: // another one of the type gets its name
		fresh := d.newName()
		return d.ddl(func() {
			t.columns[i].name = fresh
			t.columns, t.untold = append(t.columns, c), true
		}, name+" RENAME "+quoted+" TO "+d.quote(fresh), name+" ADD "+quoted+" "+c.decl)
	case 3:
		return d.ddl(nil, name+" ALTER "+quoted+" SET STORAGE "+one(d.r, "EXTERNAL", "MAIN", "EXTENDED"))
	case 4:
		return d.ddl(nil, name+" ALTER "+quoted+" SET DEFAULT "+one(d.r, append([]string{"NULL"}, c.values...)...))
	}
	// the sink leaves the type of its column alone
	return d.ddl(func() {
		t.untold = true
		if t.columns[i].decl = "text"; c.fixed {
			t.columns[i].myType = myType{decl: "text", values: []string{"'5'"}}
		}
	}, name+" ALTER "+quoted+" DROP DEFAULT, ALTER "+quoted+
		" TYPE text USING "+quoted+"::text")
}

// inTransaction alters a table and its rows in one transaction, which may be undone.
func (d *pgDialect) inTransaction(s int, t *pgTable) op {
	columns := slices.Clone(t.columns)
	plain := func(sql string, then func()) op { return op{steps: []step{{session: s, sql: sql}}, then: then} }
	d.open[s] = t
	d.queue = append(d.queue, op{then: func() {
		o := d.alter(t)
		for i := range o.steps {
			o.steps[i].session = s
		}
		end := plain("COMMIT", func() { d.open[s] = nil })
		if d.chance(40) {
			end = plain("ROLLBACK", func() { d.open[s], t.columns = nil, columns })
		}
		d.queue = append(d.queue, plain("SAVEPOINT s", nil), o, op{then: func() {
			d.queue = append([]op{d.rows(s, t), d.rows(s, t)}, d.queue...)
		}}, end)
	}})
	return plain("BEGIN", nil)
}

func (d *pgDialect) next() op {
	if len(d.queue) > 0 {
		o := d.queue[0]
		d.queue = d.queue[1:]
		return o
	}
	if len(d.tables) == 0 { // the server has refused them all
		return d.create()
	}
	s := d.r.IntN(sessions)
	t := one(d.r, d.tables...)
	plain := func(sql string, then func()) op { return op{steps: []step{{session: s, sql: sql}}, then: then} }
	if d.open[s] != nil && d.chance(25) {
		free := func() { d.open[s] = nil }
		if d.chance(20) {
			d.queue = append(d.queue, plain(one(d.r, "COMMIT", "COMMIT", "ROLLBACK")+" PREPARED 'p'", nil))
			return plain("PREPARE TRANSACTION 'p'", free)
		}
		return plain(one(d.r, "COMMIT", "COMMIT", "ROLLBACK"), free)
	}
	for other, changed := range d.open { // it would wait for the other's locks
		if other != s && changed == t {
			return op{steps: []step{{session: other, sql: "COMMIT"}}, then: func() { d.open[other] = nil }}
		}
	}
	switch {
	case d.open[s] != nil:
		t = d.open[s]
		if d.chance(20) {
			d.queue = append(d.queue, d.rows(s, t), plain("ROLLBACK TO s", nil))
			return plain("SAVEPOINT s", nil)
		}
	case d.chance(8):
		return op{steps: []step{{connector: one(d.r, "stop", "resume", "resume", "restart")}}}
	case d.chance(25):
		return d.change(t)
	case d.chance(7):
		return d.inTransaction(s, t)
	case d.chance(15):
		return plain("BEGIN", func() { d.open[s] = t })
	case d.chance(4):
		return plain("SELECT pg_logical_emit_message("+one(d.r, "true", "false")+", 'p', 'text')", nil)
	}
	return d.rows(s, t)
}

// rows changes the rows of a table.
func (d *pgDialect) rows(s int, t *pgTable) op {
	ver, table := d.newVersion(), d.ref(t)
	dml := func(then func(), format string, args ...any) op {
		return op{steps: []step{{session: s, table: table, version: ver, sql: fmt.Sprintf(format, args...)}}, then: then}
	}
	value := func(c myColumn) string {
		if d.chance(15) {
			return "NULL"
		}
		return one(d.r, c.values...)
	}
	k := d.r.IntN(10)
	if len(t.rows) == 0 || k < 5 {
		id := d.newRow()
		names, values := []string{"rid", "ver"}, []string{fmt.Sprint(id), fmt.Sprint(ver)}
		for _, c := range t.columns {
			if !c.fixed && d.chance(85) {
				names, values = append(names, d.quote(c.name)), append(values, value(c))
			}
		}
		return dml(func() { t.rows = append(t.rows, id) }, "INSERT INTO %s (%s) VALUES (%s)", table,
			strings.Join(names, ","), strings.Join(values, ","))
	}
	if k < 6 {
		return dml(nil, "DELETE FROM %s WHERE rid=%d", table, one(d.r, t.rows...))
	}
	sets := []string{fmt.Sprintf("ver=%d", ver)}
	for _, c := range t.columns {
		if !c.fixed && d.chance(40) {
			sets = append(sets, d.quote(c.name)+"="+value(c))
		}
	}
	id := one(d.r, t.rows...)
	return dml(nil, "UPDATE %s SET %s WHERE rid BETWEEN %d AND %d", table, strings.Join(sets, ","), id, id+d.r.IntN(5))
}

func (d *pgDialect) touch() (ops []op) {
	ops = append(ops, d.queue...)
	for s := range sessions {
		ops = append(ops, op{steps: []step{{session: s, sql: "COMMIT"}}})
	}
	for _, t := range d.tables {
		ver, table := d.newVersion(), d.ref(t)
		if !t.untold && !t.family && d.chance(50) { // the sink knows from one row what the others have got
			ops = append(ops, op{steps: []step{{
				table: table, version: ver,
				sql: fmt.Sprintf("INSERT INTO %s (rid,ver) VALUES (%d,%d)",
					table, d.newRow(), ver),
			}}})
			continue
		}
		ops = append(ops, op{steps: []step{{table: table, version: ver, sql: fmt.Sprintf("UPDATE %s SET ver=%d", table,
			ver)}}})
	}
	return append(ops, marker(last, d.newVersion()))
}
