package fuzzsql

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// mysqlDialect makes statements for MySQL and MariaDB. Session 1 has ANSI quotes.
type mysqlDialect struct {
	numbers
	maria  bool
	tables []*myTable
	// loaded: a sql sink follows the tables. Columns keep their types then, and tables their keys.
	loaded bool
	names  int
	// open is the table that each session's transaction has changed; nil: it has none.
	open [sessions]*myTable
	xa   [sessions]xaState
}

// xaState is how far a session's XA transaction is.
type xaState int

const (
	noXA xaState = iota
	xaActive
	xaPrepared
)

const (
	sessions    = 3
	ansiSession = 1
)

type myTable struct {
	name    string
	columns []myColumn
	rows    []int // that may be there
	keyed   bool  // rid is unique, for all that is known
	// untold: rows have changed, or got another topic, without an event that a sink could take it from.
	untold bool
}

type myColumn struct {
	name string
	myType
}

// myType is a type's declaration and the literals that go into it.
type myType struct {
	decl   string
	values []string
	fixed  bool // it is generated
}

var mySets = []string{
	"utf8mb4", "utf8mb3", "latin1", "latin2", "latin5", "latin7", "greek", "hebrew", "cp1250", "cp1251", "cp1256",
	"cp1257", "cp850", "cp852", "cp866", "koi8r", "koi8u", "macroman", "macce", "tis620",
	"gbk", "gb2312", "big5", "sjis", "cp932", "ujis", "eucjpms", "euckr", "ucs2", "utf16", "utf16le", "utf32", "swe7",
	"dec8", "hp8", "armscii8", "geostd8", "keybcs2", "ascii",
}

var texts = []string{
	"''", "'a'", "'b''c'", "'  x  '", "'José'", "'10時〜12時'", "'−5‖¢'", "'中文'", "'Ж№ї'", "'😀'", "'ḿ'", "'שלום'",
	"'한국어'", "'“€”'", "'ÿ'", "'~¥\\\\'", "'line\nbreak'", "'\"q\"'", "'0'", "'\\\\n'",
	"CHAR(0,1,31,127 USING latin1)", "_latin1 X'C3818D81'", "REPEAT('ab',99)",
}

var documents = []string{
	`'{"a": [1, 2.50, 1.25e-7, null, true], "bb": {"": "é"}}'`, "JSON_ARRAY(1e300, 1e-16, 123456789012345678)",
	"JSON_OBJECT('k', REPEAT('x', 300))", "'[]'", "'\"x\"'", "JSON_ARRAY('😀', '\"', '\\\\')",
}

// newType picks one of all types.
func (d *mysqlDialect) newType() (out myType) {
	r := d.r
	sign := one(r, "", " UNSIGNED", " UNSIGNED ZEROFILL")
	charset := " CHARACTER SET " + one(r, mySets...)
	if !d.maria && d.chance(5) {
		charset = " CHARACTER SET gb18030"
	}
	ints := []string{
		"0", "1", "-1", "127", "255", "-128", "65535", "8388607", "-8388608", "4294967295", "-2147483648",
		"9223372036854775807", "18446744073709551615", "1.5",
	}
	members := []string{"'a'", "'b''c'", "'d,e'", `'C:\\tmp'`, "'x y'", "'B'", "''", "'0'"}
	// else the server keeps them as question marks
	if strings.Contains(charset, "utf") || strings.Contains(charset, "gb18030") {
		members = append(members, "'é'", "'ж'", "'中'")
	}
	r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	points := []string{"ST_GeomFromText('POINT(1 2)')", "ST_GeomFromText('POINT(-1.5 1e10)')"}
	types := []func() myType{
		func() myType {
			return myType{decl: one(r, "TINYINT", "SMALLINT", "MEDIUMINT", "INT", "BIGINT", "INTEGER") + sign, values: ints}
		},
		func() myType {
			return myType{decl: one(r, "BOOL", "INT(5)", "TINYINT(1)", "SERIAL DEFAULT VALUE"), values: ints}
		},
		func() myType {
			scale := r.IntN(31)
			return myType{
				decl: fmt.Sprintf("DECIMAL(%d,%d)%s", scale+r.IntN(65-scale)+1, scale, sign),
				values: []string{
					"0", "-0.5", "1", "123456789012345678901234567890.123456789", "-99999999999999999999",
					"0.000000000000000000000000000001", "9.99",
				},
			}
		},
		func() myType {
			return myType{
				decl:   one(r, "FLOAT", "DOUBLE", "FLOAT(7,3)", "DOUBLE(20,5)", "FLOAT(30)"),
				values: []string{"0", "0.1", "-1.5", "123456.789", "3.4e38", "1e-30", "16777217"},
			}
		},
		func() myType {
			return myType{
				decl:   fmt.Sprintf("BIT(%d)", 1+r.IntN(64)),
				values: []string{"0", "1", "b'101'", "255", "18446744073709551615"},
			}
		},
		func() myType { return myType{decl: fmt.Sprintf("CHAR(%d)", r.IntN(64)) + charset, values: texts} },
		func() myType {
			return myType{decl: fmt.Sprintf("VARCHAR(%d)", one(r, 0, 1, 20, 63, 64, 255, 256, 700)) + charset, values: texts}
		},
		func() myType {
			return myType{decl: one(r, "TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT") + charset, values: texts}
		},
		func() myType {
			return myType{decl: one(r, "BINARY(5)", "BINARY(255)", "VARBINARY(9)", "VARBINARY(300)", "TINYBLOB", "BLOB",
				"MEDIUMBLOB", "LONGBLOB"), values: append([]string{"X'00FF00'", "X''", "X'0A2000'"}, texts...)}
		},
		func() myType {
			return myType{
				decl:   "ENUM(" + strings.Join(members[:1+r.IntN(len(members))], ",") + ")" + charset,
				values: append([]string{"1", "2", "0"}, members...),
			}
		},
		func() myType {
			of := slices.DeleteFunc(slices.Clone(members[:2+r.IntN(len(members)-1)]),
				func(m string) bool { return strings.Contains(m, ",") || m == "''" })
			return myType{
				decl:   "SET(" + strings.Join(of, ",") + ")" + charset,
				values: append([]string{"1", "3", "0", "255"}, members...),
			}
		},
		func() myType { return myType{decl: "YEAR", values: []string{"0", "1901", "2155", "2024"}} },
		func() myType {
			return myType{decl: "DATE", values: []string{
				"'2024-02-29'", "'0000-00-00'", "'2024-00-00'", "'9999-12-31'",
				"'0001-01-01'",
			}}
		},
		func() myType {
			return myType{decl: fmt.Sprintf("TIME(%d)", r.IntN(7)), values: []string{
				"'-13:14:50'", "'17:51:04.777'",
				"'-838:59:58.999999'", "'00:00:00'", "'-00:00:00.5'", "'838:59:59'",
			}}
		},
		func() myType {
			return myType{decl: fmt.Sprintf("DATETIME(%d)", r.IntN(7)), values: []string{
				"'2024-02-29 10:11:12.678901'",
				"'0000-00-00 00:00:00'", "'9999-12-31 23:59:59'", "'2024-00-10 00:00:00.5'",
			}}
		},
		func() myType {
			return myType{
				decl: fmt.Sprintf("TIMESTAMP(%d) NULL", r.IntN(7)),
				values: []string{
					"'2024-02-29 10:11:12.678901'", "'0000-00-00 00:00:00'", "'1970-01-01 00:00:01'",
					"'2038-01-19 03:14:07'",
				},
			}
		},
		func() myType {
			if d.maria { // old rows would get an empty text, which is no JSON: then no UPDATE of them passes
				return myType{decl: "JSON NULL", values: documents}
			}
			return myType{decl: "JSON", values: documents}
		},
		func() myType { return myType{decl: one(r, "POINT", "GEOMETRY"), values: points} },
		func() myType {
			return myType{decl: "LINESTRING", values: []string{"ST_GeomFromText('LINESTRING(0 0,1 1)')"}}
		},
		func() myType {
			return myType{decl: one(r, "INT AS (rid+1) VIRTUAL", "INT AS (rid+2) STORED",
				"VARCHAR(20) AS (CONCAT('é',rid)) VIRTUAL"), fixed: true}
		},
	}
	if !d.maria {
		types = append(types, func() myType {
			return myType{
				decl:   "VECTOR(3)",
				values: []string{"STRING_TO_VECTOR('[1,2,3]')"},
			}
		})
	}
	t := one(r, types...)()
	if d.chance(4) {
		defer func() { out.decl += " INVISIBLE" }()
	}
	if t.fixed || strings.Contains(t.decl, "NULL") || strings.Contains(t.decl, "SERIAL") {
		return t
	}
	switch r.IntN(6) {
	case 0:
		t.decl += " NOT NULL"
	case 1:
		if v := one(r, t.values...); !strings.Contains(v, "(") && !strings.Contains(t.decl, "TEXT") &&
			!strings.Contains(t.decl, "BLOB") {
			t.decl += " DEFAULT " + v
		}
	case 2:
		t.decl += " COMMENT " + one(r, "'it''s'", "'-- no'", "'/*'", "'é'")
	}
	return t
}

// newName is a name that no other has, whatever the case.
func (d *mysqlDialect) newName() string {
	d.names++
	return fmt.Sprintf(one(d.r, "c%d", "Col%d", "größe%d", "中文%d", "a b%d", "a.b%d", "a-b%d", "select%d", "q`%d",
		`d"%d`, "x'%d", "$%d", "%d_1", "a/*%d", "-- %d"), d.names)
}

func (d *mysqlDialect) quote(session int, name string) string {
	if session == ansiSession {
		return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	return "`" + strings.ReplaceAll(name, "`", "``") + "`"
}

// child is a table whose rows go with those of another.
func (d *mysqlDialect) child(s int, parent *myTable) op {
	t := &myTable{name: d.newName(), keyed: true, columns: []myColumn{{d.newName(), myType{decl: "INT"}}}}
	for _, id := range parent.rows {
		t.columns[0].values = append(t.columns[0].values, fmt.Sprint(id))
	}
	return d.ddl(s, func() { d.tables = append(d.tables, t) },
		"CREATE TABLE %s (rid INT PRIMARY KEY, ver INT NOT NULL, %s, "+
			"FOREIGN KEY (%s) REFERENCES %s (rid) ON DELETE CASCADE)", d.quote(s, t.name), d.definition(s, t.columns[0]),
		d.quote(s, t.columns[0].name), d.quote(s, parent.name))
}

// slow is an ALTER that takes its time while another session writes. The rows that make it slow are not in the log.
func (d *mysqlDialect) slow(s, other int) op {
	t := &myTable{name: d.newName(), keyed: true, columns: []myColumn{
		{d.newName(), myType{decl: "INT", values: []string{"1", "2"}}},
		{d.newName(), myType{decl: "INT", values: []string{"3", "4"}}},
	}}
	a, b, name := d.definition(0, t.columns[0]), d.definition(0, t.columns[1]), d.quote(0, t.name)
	digits := "(SELECT 0 n UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5 " +
		"UNION SELECT 6 UNION SELECT 7 UNION SELECT 8 UNION SELECT 9) "
	alter := d.ddl(s, nil, "ALTER TABLE %s %s, ALGORITHM=INPLACE, LOCK=NONE", d.quote(s, t.name), one(d.r,
		"MODIFY "+d.definition(s, t.columns[1])+" AFTER rid, FORCE", "MODIFY "+d.definition(s, t.columns[1])+" FIRST",
		"ADD UNIQUE ("+d.quote(s, t.columns[0].name)+")")).steps[0] // the last of which fails at its end
	end := alter
	alter.event, alter.background, end.joins, end.anyway = false, true, true, true
	steps := []step{
		{event: true, sql: fmt.Sprintf("CREATE TABLE %s (rid INT PRIMARY KEY, ver INT NOT NULL, %s, %s, pad CHAR(200))",
			name, a, b)},
		{unlogged: true, sql: fmt.Sprintf("INSERT INTO %s SELECT -1-a.n-10*b.n-100*c.n-1000*d.n, 0, 5, 6, 'x' "+
			"FROM %[2]sa, %[2]sb, %[2]sc, %[2]sd", name, digits)},
		alter,
	}
	for range 6 {
		o := d.rows(other, t)
		o.then()
		steps = append(steps, o.steps...)
		t.rows = nil // each is an INSERT
	}
	steps = append(steps, end, step{unlogged: true, anyway: true, sql: "DELETE FROM " + name + " WHERE rid<0"})
	return op{steps: steps, then: func() { d.tables = append(d.tables, t) }}
}

// definition writes a column with its name.
func (d *mysqlDialect) definition(s int, c myColumn) string { return d.quote(s, c.name) + " " + c.decl }

func (d *mysqlDialect) newColumn() myColumn { return myColumn{d.newName(), d.newType()} }

// ddl is a statement that makes an event, once the server accepts it.
func (d *mysqlDialect) ddl(session int, then func(), format string, args ...any) op {
	sql := noise(d.r, fmt.Sprintf(format, args...), " /* c */ ", "\n", " /* it's */ ", "\t", " -- x\n", " # y\n", "/*!*/ ")
	return op{steps: []step{{session: session, sql: sql, event: true}}, then: then}
}

func (d *mysqlDialect) create(s int) op {
	t := &myTable{name: d.newName()}
	cols := []string{}
	for range 1 + d.r.IntN(6) {
		t.columns = append(t.columns, d.newColumn())
	}
	for _, c := range t.columns {
		cols = append(cols, d.definition(s, c))
	}
	cols = slices.Insert(cols, d.r.IntN(len(cols)+1), "rid INT NOT NULL")
	cols = slices.Insert(cols, d.r.IntN(len(cols)+1), "ver INT NOT NULL")
	some := d.quote(s, one(d.r, t.columns...).name)
	if key := one(d.r, "PRIMARY KEY (rid)", "PRIMARY KEY (rid)", "PRIMARY KEY ("+some+",rid)", "UNIQUE KEY (rid)",
		"UNIQUE KEY (rid,"+some+")", "KEY ("+some+")", ""); key != "" {
		cols = append(cols, key)
		t.keyed = strings.HasSuffix(key, " KEY (rid)")
	}
	options := one(d.r, "", "", " CHARACTER SET "+one(d.r, mySets...), " COMMENT='it''s'",
		" ENGINE=InnoDB ROW_FORMAT=COMPACT", " PARTITION BY HASH (rid) PARTITIONS 3",
		" PARTITION BY RANGE (rid) (PARTITION p0 VALUES LESS THAN (20), PARTITION p1 VALUES LESS THAN MAXVALUE)")
	return d.ddl(s, func() { d.tables = append(d.tables, t) }, "CREATE TABLE %s%s (%s)%s",
		one(d.r, "", "IF NOT EXISTS "), d.quote(s, t.name), strings.Join(cols, ", "), options)
}

func (d *mysqlDialect) begin() []op {
	ops := []op{}
	for range 5 {
		ops = append(ops, d.create(d.r.IntN(sessions)))
	}
	return ops
}

// alter is an ALTER TABLE of one clause or more.
func (d *mysqlDialect) alter(s int, t *myTable) op {
	after := &myTable{columns: slices.Clone(t.columns), keyed: t.keyed}
	var clauses []string
	if n := len(after.columns); n > 1 && d.chance(15) { // names go from one column to another
		i, c := d.r.IntN(n-1), myColumn{after.columns[0].name, d.newType()}
		if d.loaded {
			c.myType = after.columns[0].myType
		}
		x, y := &after.columns[i], &after.columns[i+1]
		if d.chance(50) && (!d.loaded || x.decl == y.decl) {
			x.name, y.name = y.name, x.name
			return d.ddl(s, func() { t.columns = after.columns },
				"ALTER TABLE %s RENAME COLUMN %s TO %s, RENAME COLUMN %[3]s TO %[2]s",
				d.quote(s, t.name), d.quote(s, x.name), d.quote(s, y.name))
		}
		after.columns[0].name = d.newName()
		after.columns = append(after.columns, c)
		return d.ddl(s, func() { t.columns = after.columns }, "ALTER TABLE %s RENAME COLUMN %s TO %s, ADD COLUMN %s",
			d.quote(s, t.name), d.quote(s, c.name), d.quote(s, after.columns[0].name), d.definition(s, c))
	}
	for range one(d.r, 1, 1, 1, 2, 3) {
		place := one(d.r, "", "", " FIRST", " AFTER rid", " AFTER ver")
		i := -1
		if len(after.columns) > 0 {
			i = d.r.IntN(len(after.columns))
		}
		switch k := d.r.IntN(12); {
		case k < 3 || i < 0:
			c := d.newColumn()
			after.columns = append(after.columns, c)
			clauses = append(clauses, one(d.r, "ADD ", "ADD COLUMN ")+d.definition(s, c)+place)
		case k < 4:
			clauses = append(clauses, one(d.r, "DROP ", "DROP COLUMN ")+d.quote(s, after.columns[i].name))
			after.columns = slices.Delete(after.columns, i, i+1)
		case k < 6:
			if !d.loaded {
				after.columns[i].myType = d.newType()
			}
			clauses = append(clauses, "MODIFY "+d.definition(s, after.columns[i])+place)
		case k < 8: // to another place only
			clauses = append(clauses, "MODIFY COLUMN "+d.definition(s, after.columns[i])+one(d.r, " FIRST", " AFTER rid",
				" AFTER ver"))
		case k < 9:
			old := d.quote(s, after.columns[i].name)
			after.columns[i].name = d.newName()
			clauses = append(clauses, "CHANGE "+old+" "+d.definition(s, after.columns[i])+place)
		case k < 10:
			old := d.quote(s, after.columns[i].name)
			after.columns[i].name = d.newName()
			clauses = append(clauses, "RENAME COLUMN "+old+" TO "+d.quote(s, after.columns[i].name))
		default:
			if d.loaded {
				clauses = append(clauses, one(d.r, "ADD INDEX (ver)", "FORCE", "COMMENT='x, ADD y INT'",
					"MODIFY ver INT NOT NULL FIRST", "ALTER COLUMN ver SET DEFAULT 5"))
				continue
			}
			clauses = append(clauses, one(d.r, "ADD INDEX (ver)", "FORCE", "COMMENT='x, ADD y INT'", "ADD UNIQUE (rid)",
				"DROP PRIMARY KEY", "ADD PRIMARY KEY (rid)", "DROP PRIMARY KEY, ADD PRIMARY KEY (rid,ver)",
				"CONVERT TO CHARACTER SET "+one(d.r, mySets...), "MODIFY ver INT NOT NULL FIRST",
				"MODIFY rid INT NOT NULL AFTER ver", "ALTER COLUMN ver SET DEFAULT 5", "ADD PARTITION PARTITIONS 2",
				"PARTITION BY KEY (rid) PARTITIONS 2", "REMOVE PARTITIONING", "COALESCE PARTITION 1"))
			after.keyed = after.keyed && !strings.Contains(clauses[len(clauses)-1], " KEY")
		}
	}
	how := one(d.r, "", "", "", ", ALGORITHM=INPLACE", ", ALGORITHM=COPY", ", LOCK=NONE")
	return d.ddl(s, func() { t.columns, t.keyed = after.columns, after.keyed }, "ALTER TABLE %s %s%s", d.quote(s, t.name),
		strings.Join(clauses, ", "), how)
}

func (d *mysqlDialect) change(s int, t *myTable) op {
	q := func(n string) string { return d.quote(s, n) }
	gone := func() { d.tables = slices.DeleteFunc(d.tables, func(x *myTable) bool { return x == t }) }
	switch d.r.IntN(19) {
	case 17: // the server refuses it for most tables
		o := d.ddl(s, nil, "ALTER TABLE %s TRUNCATE PARTITION p0", q(t.name))
		o.steps[0].empties = q(t.name)
		return o
	case 18: // nobody else sees it
		name := q(d.newName())
		return op{steps: []step{
			{session: s, sql: "CREATE TEMPORARY TABLE " + name + " LIKE " + q(t.name)},
			{session: s, sql: "INSERT INTO " + name + " (rid,ver) VALUES (-1,-1)"},
			{session: s, sql: "DROP TEMPORARY TABLE " + name, anyway: true},
		}}
	case 14, 15:
		for other, changed := range d.open { // a transaction could not read a table that is altered after its begin
			if other != s && changed == nil {
				return d.slow(s, other)
			}
		}
	case 16:
		if !d.maria && t.keyed && len(t.rows) > 0 { // MariaDB does not log what goes with others
			return d.child(s, t)
		}
	case 0:
		o := d.ddl(s, func() { t.rows = nil }, one(d.r, "TRUNCATE TABLE %s", "TRUNCATE %s"), q(t.name))
		o.steps[0].empties, o.steps[0].truncates = q(t.name), true
		return o
	case 1:
		name := d.newName()
		return d.ddl(s, func() { t.name, t.untold = name, true },
			one(d.r, "RENAME TABLE %s TO %s", "ALTER TABLE %s RENAME TO %s",
				"ALTER TABLE %s RENAME AS %s"), q(t.name), q(name))
	case 2:
		if o := one(d.r, d.tables...); o != t && !d.loaded {
			between := d.newName()
			swap := d.ddl(s, func() { t.name, o.name = o.name, t.name }, "RENAME TABLE %s TO %s, %s TO %s, %s TO %s",
				q(t.name), q(between), q(o.name), q(t.name), q(between), q(o.name))
			swap.steps[0].swaps = true
			return swap
		}
	case 3:
		if len(d.tables) > 2 {
			o := d.ddl(s, gone, one(d.r, "DROP TABLE %s", "DROP TABLE IF EXISTS %s"), q(t.name))
			o.steps[0].empties = q(t.name)
			return o
		}
	case 4:
		n := &myTable{name: d.newName(), columns: slices.Clone(t.columns), keyed: t.keyed}
		return d.ddl(s, func() { d.tables = append(d.tables, n) }, "CREATE TABLE %s LIKE %s", q(n.name), q(t.name))
	case 5:
		// One on ver alone would have a REPLACE of several rows delete those that it has just written.
		return d.ddl(s, nil, "CREATE %s ON %s (%s)", one(d.r, "INDEX ", "UNIQUE INDEX ")+q(d.newName()), q(t.name),
			one(d.r, "rid", "rid,ver"))
	case 6:
		return d.create(s)
	}
	return d.alter(s, t)
}

// end ends a session's transaction.
func (d *mysqlDialect) end(s int, how string) op {
	id := xid("{run}", s)
	then := func() { d.open[s], d.xa[s] = nil, noXA }
	switch d.xa[s] {
	case noXA:
		return op{steps: []step{{session: s, sql: how}}, then: then}
	case xaPrepared:
		return op{steps: []step{{session: s, sql: "XA " + how + " " + id}}, then: then}
	case xaActive:
	}
	return op{steps: []step{
		{session: s, sql: "XA END " + id}, {session: s, sql: "XA PREPARE " + id}, {session: s, sql: "XA " + how + " " + id},
	}, then: then}
}

func (d *mysqlDialect) next() op {
	s := d.r.IntN(sessions)
	if len(d.tables) == 0 { // the server has refused them all
		return d.create(s)
	}
	t := one(d.r, d.tables...)
	if d.xa[s] == xaPrepared || d.open[s] != nil && d.chance(25) {
		if d.xa[s] == xaActive && d.chance(50) { // and something else happens before it is decided
			id := xid("{run}", s)
			return op{
				steps: []step{{session: s, sql: "XA END " + id}, {session: s, sql: "XA PREPARE " + id}},
				then:  func() { d.xa[s] = xaPrepared },
			}
		}
		return d.end(s, one(d.r, "COMMIT", "COMMIT", "ROLLBACK"))
	}
	for other, changed := range d.open { // it would wait for the other's locks
		if other != s && changed == t {
			return d.end(other, "COMMIT")
		}
	}
	if d.open[s] == nil {
		switch {
		case d.chance(8):
			return op{steps: []step{{connector: one(d.r, "stop", "resume", "resume", "restart")}}}
		case d.chance(35):
			return d.change(s, t)
		case d.chance(15):
			if d.chance(30) {
				return op{
					steps: []step{{session: s, sql: "XA START " + xid("{run}", s)}},
					then:  func() { d.open[s], d.xa[s] = t, xaActive },
				}
			}
			return op{steps: []step{{session: s, sql: "BEGIN"}}, then: func() { d.open[s] = t }}
		case d.chance(5):
			if o := one(d.r, d.tables...); o != t && !slices.Contains(d.open[:], o) {
				return d.both(s, t, o)
			}
		}
	} else {
		t = d.open[s]
		if d.chance(20) {
			return op{steps: []step{{session: s, sql: one(d.r, "SAVEPOINT a", "ROLLBACK TO a")}}}
		}
	}
	return d.rows(s, t)
}

// both changes rows of two tables at once.
func (d *mysqlDialect) both(s int, t, o *myTable) op {
	ver, a, b := d.newVersion(), d.quote(s, t.name), d.quote(s, o.name)
	if d.chance(30) {
		return op{steps: []step{{session: s, table: a, also: b, version: ver, sql: fmt.Sprintf(
			"DELETE a, b FROM %s a JOIN %s b ON a.rid<b.rid+2 WHERE a.rid%%5=0", a, b)}}}
	}
	return op{steps: []step{{session: s, table: a, also: b, version: ver, sql: fmt.Sprintf(
		"UPDATE %s a JOIN %s b ON a.rid<b.rid+9 SET a.ver=%d, b.ver=%[3]d", a, b, ver)}}}
}

// rows is a statement that changes rows.
func (d *mysqlDialect) rows(s int, t *myTable) op {
	ver := d.newVersion()
	table := d.quote(s, t.name)
	dml := func(then func(), format string, args ...any) op {
		return op{steps: []step{{session: s, table: table, version: ver, sql: fmt.Sprintf(format, args...)}}, then: then}
	}
	if t.keyed && len(t.rows) > 0 && d.chance(15) {
		id := one(d.r, t.rows...)
		return dml(nil, one(d.r, "INSERT INTO %s (rid,ver) VALUES (%d,%d) ON DUPLICATE KEY UPDATE ver=VALUES(ver)",
			"REPLACE INTO %s (rid,ver) VALUES (%d,%d)"), table, id, ver)
	}
	if d.chance(3) {
		id := d.newRow()
		o := dml(func() { t.rows = append(t.rows, id) },
			"LOAD DATA LOCAL INFILE 'Reader::{run}' INTO TABLE %s (rid, ver)", table)
		o.steps[0].data = fmt.Sprintf("%d\t%d\n", id, ver)
		return o
	}
	if k := d.r.IntN(10); len(t.rows) == 0 || k < 5 {
		names, rows, ids := []string{"rid", "ver"}, []string{}, []int{}
		var given []myColumn
		for _, c := range t.columns {
			if !c.fixed && d.chance(85) {
				given, names = append(given, c), append(names, d.quote(s, c.name))
			}
		}
		for range 1 + d.r.IntN(4) {
			id := d.newRow()
			values := []string{fmt.Sprint(id), fmt.Sprint(ver)}
			for _, c := range given {
				values = append(values, d.literal(c))
			}
			ids, rows = append(ids, id), append(rows, "("+strings.Join(values, ",")+")")
		}
		return dml(func() { t.rows = append(t.rows, ids...) }, "%s INTO %s (%s) VALUES %s",
			one(d.r, "INSERT", "INSERT", "REPLACE", "INSERT IGNORE"), table, strings.Join(names, ","), strings.Join(rows, ","))
	} else if k < 6 {
		return dml(nil, "DELETE FROM %s WHERE rid=%d", table, one(d.r, t.rows...))
	}
	sets := []string{fmt.Sprintf("ver=%d", ver)}
	for _, c := range t.columns {
		if !c.fixed && d.chance(40) {
			sets = append(sets, d.quote(s, c.name)+"="+d.literal(c))
		}
	}
	id := one(d.r, t.rows...)
	return dml(nil, "UPDATE %s SET %s WHERE rid BETWEEN %d AND %d", table, strings.Join(sets, ","), id, id+d.r.IntN(5))
}

func (d *mysqlDialect) literal(c myColumn) string {
	if d.chance(15) {
		return "NULL"
	}
	if d.chance(1) && strings.Contains(c.decl, "LONG") {
		return "REPEAT('ab c', 50000)"
	}
	return one(d.r, c.values...)
}

func (d *mysqlDialect) touch() (ops []op) {
	for s := range sessions {
		ops = append(ops, d.end(s, "COMMIT"))
	}
	for _, t := range d.tables {
		ver := d.newVersion()
		table := d.quote(0, t.name)
		if d.loaded && !t.untold && t.keyed && d.chance(50) { // the sink knows from one row what the others have got
			ops = append(ops, op{steps: []step{{table: table, version: ver, sql: fmt.Sprintf(
				"INSERT INTO %s (rid,ver) VALUES (%d,%d)", table, d.newRow(), ver)}}})
			continue
		}
		ops = append(ops, op{steps: []step{{table: table, version: ver, sql: fmt.Sprintf("UPDATE %s SET ver=%d", table,
			ver)}}})
	}
	return append(ops, marker(last, d.newVersion()))
}

func newMySQL(r *rand.Rand, maria, loaded bool) dialect {
	return &mysqlDialect{r: r, maria: maria, loaded: loaded}
}
