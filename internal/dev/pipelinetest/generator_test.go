package pipelinetest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// columnType is a declaration with literals, and the declarations to which a column of this type can change.
type columnType struct {
	declaration string
	values      []string
	changes     []string
}

var (
	integers   = []string{"0", "7", "-2147483648", "2147483647"}
	texts      = []string{"''", "'a'", "'A'", "'a '", "'it''s'", "'订单 😀'", "'two\nlines'", "'NULL'"}
	dates      = []string{"'2024-02-29'", "'1971-01-02'", "'2037-12-31'"}
	times      = []string{"'2024-02-29 23:59:59.123456'", "'1971-01-02 00:00:00'"}
	timesOfDay = []string{"'00:00:00'", "'23:59:58.123456'"}
	decimals   = []string{"0", "-0.01", "99999999.99", "12.50"}
	doubles    = []string{"0", "-1.5", "1048576.25"}
	bigints    = []string{"9223372036854775807", "-9007199254740993", "1"}
	objects    = []string{`'{"a": 1, "b": [true, false]}'`, `'{"c": {"d": "é"}}'`}
)

// The keys of these maps are the data_type of information_schema.
var mysqlTypes = map[string]columnType{
	"int":       {"int", integers, []string{"bigint", "varchar(40)", "decimal(14,2)"}},
	"bigint":    {"bigint", bigints, []string{"varchar(40)", "decimal(24,2)"}},
	"smallint":  {"smallint unsigned", []string{"0", "65535"}, []string{"int"}},
	"decimal":   {"decimal(10,2)", decimals, []string{"decimal(28,4)", "decimal(26,1)", "varchar(40)"}},
	"double":    {"double", doubles, []string{"decimal(14,2)"}},
	"varchar":   {"varchar(20)", texts, []string{"varchar(200)", "text"}},
	"text":      {"text", append([]string{`'nul\0byte'`, "repeat('x', 20000)"}, texts...), []string{"blob"}},
	"blob":      {"blob", []string{"x''", "x'00ff5c0a'"}, nil},
	"enum":      {"enum('new','paid')", []string{"'new'", "'paid'"}, []string{"enum('paid','x','new')", "varchar(20)"}},
	"date":      {"date", append([]string{"'0000-00-00'"}, dates...), []string{"datetime(6)", "varchar(40)"}},
	"datetime":  {"datetime(6)", append([]string{"'0000-00-00'"}, times...), []string{"datetime", "date"}},
	"timestamp": {"timestamp(6) NULL", times, []string{"datetime(6)"}},
	"json":      {"json", objects, nil},
	"longtext":  {"longtext", objects, nil}, // MariaDB's json
	"tinyint":   {"tinyint(1)", []string{"0", "1", "-7"}, []string{"int"}},
	"float":     {"float", []string{"0", "-1.5", "0.1"}, []string{"double"}},
	"char":      {"char(12) CHARACTER SET latin1", []string{"''", "'Größe'", "'€ '"}, []string{"varchar(20)"}},
	"binary":    {"binary(4)", []string{"x'00ff'", "x'20202020'"}, []string{"binary(6)", "blob"}},
	"set":       {"set('a','b')", []string{"''", "'b'", "'a,b'"}, []string{"set('b','x','a')", "varchar(20)"}},
	"year":      {"year", []string{"1901", "2155"}, []string{"int"}},
	"time":      {"time(6)", timesOfDay, []string{"time", "varchar(40)"}},

	"bigint unsigned": {"bigint unsigned", []string{"0", "18446744073709551615"}, []string{"decimal(24,2)"}},
}

// toasted is too large for the row, even when compressed. The log omits it from updates that do not change it.
const toasted = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 400) i)"

var postgresTypes = map[string]columnType{
	"integer":                     {"int", integers, []string{"bigint", "text", "numeric(14,2)", "boolean"}},
	"bigint":                      {"bigint", bigints, []string{"text", "numeric(24,2)"}},
	"numeric":                     {"numeric(10,2)", decimals, []string{"numeric(28,4)", "numeric(26,1)", "text"}},
	"double precision":            {"float8", doubles, []string{"numeric(14,2)"}},
	"boolean":                     {"boolean", []string{"true", "false"}, []string{"int", "text"}},
	"character varying":           {"varchar(20)", texts, []string{"varchar(200)", "text"}},
	"text":                        {"text", append([]string{toasted, toasted}, texts...), []string{"varchar(20)"}},
	"bytea":                       {"bytea", []string{`''`, `'\x00ff5c0a'`}, nil},
	"uuid":                        {"uuid", []string{"'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'"}, []string{"text"}},
	"date":                        {"date", dates, []string{"timestamp", "text"}},
	"timestamp without time zone": {"timestamp", times, []string{"timestamptz", "date", "timestamp(0)"}},
	"timestamp with time zone":    {"timestamptz", times, []string{"timestamp"}},
	"jsonb":                       {"jsonb", objects, []string{"text"}},
	"real":                        {"real", []string{"0", "-1.5", "0.1"}, []string{"float8"}},
	"smallint":                    {"smallint", []string{"0", "-32768"}, []string{"int"}},
	"time without time zone":      {"time", timesOfDay, []string{"time(0)", "text"}},
	"inet":                        {"inet", []string{"'192.0.2.1'", "'2001:db8::/32'"}, []string{"text"}},
	"ARRAY":                       {"int[]", []string{"'{}'", "'{7}'", "'{1,NULL,-3}'"}, []string{"bigint[]", "text"}},
}

// generator makes statements for the tables that the catalog lists. The server may refuse them. Each table starts with
// the columns id and part, from which its keys are made.
type generator struct {
	*rand.Rand
	source     *database
	types      map[string]columnType
	tables     []table
	names, ids int
}

const keyColumns = 2

func newGenerator(seed uint64, source *database) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), source: source, types: mysqlTypes}
	if source.isPostgres() {
		g.types = postgresTypes
	}
	return g
}

func pick[T any](g *generator, values ...T) T { return values[g.IntN(len(values))] }

func (g *generator) newName() string {
	g.names++
	return g.source.quote(fmt.Sprint(pick(g, "n", "n", "order_", "订单", "Größe"), g.names))
}

func (g *generator) newType() columnType {
	return g.types[pick(g, slices.Sorted(maps.Keys(g.types))...)]
}

// dialect returns the first text for MySQL and MariaDB, and the second for PostgreSQL.
func (g *generator) dialect(mysql, postgres string) string {
	if g.source.isPostgres() {
		return postgres
	}
	return mysql
}

func (g *generator) createTable(name string) string {
	parts := []string{"id int NOT NULL", "part int NOT NULL"}
	for range 1 + g.IntN(5) {
		parts = append(parts, g.newName()+" "+g.newType().declaration)
	}
	head := "CREATE TABLE " + name + " (" + strings.Join(parts, ", ")
	switch kind := g.IntN(10); {
	case kind == 0:
		return head + ")"
	case kind == 1:
		return head + ")" + g.dialect("", "; ALTER TABLE "+name+" REPLICA IDENTITY FULL")
	case kind == 2:
		return head + ", UNIQUE (id))"
	case kind == 3:
		return head + ", PRIMARY KEY (id, part)) PARTITION BY LIST (part)" + g.dialect(
			" (PARTITION p0 VALUES IN (0), PARTITION p1 VALUES IN (1, 2))",
			fmt.Sprintf("; CREATE TABLE %s PARTITION OF %s FOR VALUES IN (0); CREATE TABLE %s PARTITION OF %[2]s DEFAULT",
				g.newName(), name, g.newName()))
	case kind <= 5 && len(g.tables) > 0:
		parent := g.source.quote(pick(g, g.tables...).name)
		return fmt.Sprintf("%s, parent int, PRIMARY KEY (id), FOREIGN KEY (parent) REFERENCES %s (id) ON DELETE %s "+
			"ON UPDATE CASCADE); INSERT INTO %s (id, part, parent) SELECT id, part, id FROM %[2]s",
			head, parent, pick(g, "CASCADE", "SET NULL"), name)
	}
	return head + ", PRIMARY KEY (id))"
}

// createWideTable gives the table a column of each type.
func (g *generator) createWideTable() string {
	parts := []string{"id int PRIMARY KEY", "part int NOT NULL"}
	for _, typ := range slices.Sorted(maps.Keys(g.types)) {
		parts = append(parts, g.newName()+" "+g.types[typ].declaration)
	}
	return "CREATE TABLE " + g.newName() + " (" + strings.Join(parts, ", ") + ")"
}

func (g *generator) value(c column) string {
	if g.IntN(7) == 0 || c.name == "parent" {
		return "NULL"
	}
	return pick(g, g.types[c.typ].values...)
}

func (g *generator) insert(tbl table, count int) string {
	var rows []string
	for range count {
		g.ids++
		values := []string{fmt.Sprint(g.ids), fmt.Sprint(g.IntN(3))}
		for _, c := range tbl.columns[keyColumns:] {
			values = append(values, g.value(c))
		}
		rows = append(rows, "("+strings.Join(values, ",")+")")
	}
	return "INSERT INTO " + g.source.quote(tbl.name) + " VALUES " + strings.Join(rows, ",")
}

func (g *generator) changeRows(tbl table) string {
	name, some := g.source.quote(tbl.name), fmt.Sprintf(" WHERE id %% 7 = %d", g.IntN(7))
	switch kind := g.IntN(12); {
	case kind == 0:
		return "DELETE FROM " + name + some
	case kind == 1: // one of several identical rows
		return "DELETE FROM " + name + g.dialect(" ORDER BY id LIMIT 1",
			" WHERE ctid = (SELECT ctid FROM "+name+" ORDER BY id LIMIT 1)")
	case kind == 2: // only tables without a key accept duplicates
		return "INSERT INTO " + name + " SELECT * FROM " + name + " ORDER BY id LIMIT 3"
	case kind == 3:
		return "UPDATE " + name + " SET id = id + 100000" + some
	case kind == 4:
		return "UPDATE " + name + " SET part = (part + 1) % 3" + some
	case kind <= 7 && len(tbl.columns) > keyColumns:
		c := pick(g, tbl.columns[keyColumns:]...)
		return "UPDATE " + name + " SET " + g.source.quote(c.name) + " = " + g.value(c) + some
	}
	return g.insert(tbl, 1+g.IntN(4))
}

func (g *generator) changeTable(tbl table) string {
	name, fresh := g.source.quote(tbl.name), g.newName()
	alter := "ALTER TABLE " + name
	switch g.IntN(20) {
	case 0, 1:
		return g.createTable(fresh)
	case 2:
		return "TRUNCATE " + name
	case 3:
		return "DROP TABLE " + name + "; " + g.createTable(pick(g, name, fresh))
	case 4:
		return alter + " RENAME TO " + fresh
	case 5: // swap two tables
		return fmt.Sprintf(g.dialect("RENAME TABLE %[1]s TO %[3]s, %[2]s TO %[1]s, %[3]s TO %[2]s",
			"ALTER TABLE %[1]s RENAME TO %[3]s; ALTER TABLE %[2]s RENAME TO %[1]s; ALTER TABLE %[3]s RENAME TO %[2]s"),
			name, g.source.quote(pick(g, g.tables...).name), fresh)
	case 6:
		return alter + g.dialect(" DROP PRIMARY KEY", " DROP CONSTRAINT "+g.source.quote(tbl.name+"_pkey")) +
			", ADD PRIMARY KEY " + pick(g, "(id)", "(part, id)")
	case 7:
		return alter + pick(g, " ADD PRIMARY KEY (id)", g.dialect(" MODIFY id bigint NOT NULL", " ALTER id TYPE bigint"))
	case 8:
		return g.dialect(alter+pick(g, " FORCE", " TRUNCATE PARTITION p0"), "CREATE INDEX ON "+name+" (part)")
	}
	return g.changeColumn(tbl)
}

func (g *generator) changeColumn(tbl table) string {
	alter, fresh, added := "ALTER TABLE "+g.source.quote(tbl.name), g.newName(), g.newType()
	if len(tbl.columns) == keyColumns || g.IntN(3) == 0 {
		return alter + " ADD " + fresh + " " + added.declaration + pick(g, "", " DEFAULT "+pick(g, added.values...))
	}
	c := pick(g, tbl.columns[keyColumns:]...)
	name, other := g.source.quote(c.name), g.source.quote(pick(g, tbl.columns[keyColumns:]...).name)
	rename := func(from, to string) string { return alter + " RENAME COLUMN " + from + " TO " + to }
	switch kind := g.IntN(8); {
	case kind == 0:
		return alter + " DROP " + name
	case kind == 1:
		return alter + " DROP " + name + "; " + alter + " ADD " + name + " " +
			pick(g, added, g.types[c.typ]).declaration
	case kind == 2 && name != other:
		return rename(name, fresh) + "; " + rename(other, name) + "; " + rename(fresh, other)
	case kind <= 4 || len(g.types[c.typ].changes) == 0:
		return rename(name, fresh)
	}
	return alter + fmt.Sprintf(g.dialect(" MODIFY %s %s",
		" ALTER %[1]s DROP DEFAULT, ALTER %[1]s TYPE %[2]s USING %[1]s::%[2]s"), name, pick(g, g.types[c.typ].changes...))
}

// next returns statements for one call of the server, and whether they contain DDL. PostgreSQL runs one call as one
// transaction.
func (g *generator) next() (statements string, ddl bool) {
	if len(g.tables) == 0 {
		return g.createTable(g.newName()), true
	}
	tbl := pick(g, g.tables...)
	switch g.IntN(10) {
	case 0, 1:
		return g.changeTable(tbl), true
	case 2: // a migration with data
		return fmt.Sprintf("%s; %s; UPDATE %s SET part = 1 WHERE id %% 3 = 0",
			g.changeRows(tbl), g.changeColumn(tbl), g.source.quote(tbl.name)), true
	case 3:
		return fmt.Sprintf("BEGIN; %s; %s; %s", g.changeRows(tbl), g.changeRows(pick(g, g.tables...)),
			pick(g, "COMMIT", "COMMIT", "ROLLBACK")), false
	}
	return g.changeRows(tbl), false
}
