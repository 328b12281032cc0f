package postgrescdc

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
)

// What users of other connectors have reported as lost or wrong. Each case is a database, what happens to it while the
// connector runs, and the rows that the events must tell of. {db} is the database's name.
func TestReportedDatabases(t *testing.T) {
	t.Parallel()
	const settings = "0.1234567890123456, 0.1234567, '2024-02-29 10:11:12.5+00', '2024-02-03', '1 day 2:03:04', '\\x00ff5c', ARRAY[0.1234567890123456]"
	const shown = `f=d0.1234567890123456|r=f0.1234567|at=i1709201472500000|d="2024-02-03"|i="P1DT2H3M4S"|b=x00ff5c|x="{0.1234567890123456}"`
	for _, c := range []struct {
		name        string
		setup, then []string
		want        []string
	}{
		{
			"settings of the database that change how values are printed",
			[]string{
				"ALTER DATABASE {db} SET DateStyle='German'", "ALTER DATABASE {db} SET TimeZone='America/St_Johns'",
				"ALTER DATABASE {db} SET IntervalStyle='postgres_verbose'", "ALTER DATABASE {db} SET bytea_output='escape'",
				"ALTER DATABASE {db} SET extra_float_digits=-3",
				"CREATE TABLE t (id int PRIMARY KEY, f float8, r real, at timestamptz, d date, i interval, b bytea, x float8[])",
				"INSERT INTO t VALUES (1, " + settings + ")",
			},
			[]string{"INSERT INTO t VALUES (2, " + settings + ")"},
			[]string{"id=i1|" + shown, "id=i2|" + shown},
		},
		{
			"a label that an enum gets later",
			[]string{
				"CREATE TYPE mood AS ENUM ('a','b')", "CREATE TABLE t (id int PRIMARY KEY, m mood)",
				"INSERT INTO t VALUES (1,'a')",
			},
			[]string{"ALTER TYPE mood ADD VALUE 'new' BEFORE 'a'", "INSERT INTO t VALUES (2,'new')"},
			[]string{`id=i1|m="a"`, `id=i2|m="new"`},
		},
		{
			"keys whose collation takes different texts for equal",
			[]string{
				"CREATE COLLATION ci (provider=icu, locale='und-u-ks-level1', deterministic=false)",
				"CREATE TABLE t (k text COLLATE ci PRIMARY KEY)", "INSERT INTO t VALUES ('a'),('B'),('Ä1'),('_x'),('É3'),('e4'),('ß'),('10'),('9')",
			},
			[]string{"INSERT INTO t VALUES ('ss1')"},
			[]string{`k="a"`, `k="B"`, `k="Ä1"`, `k="_x"`, `k="É3"`, `k="e4"`, `k="ß"`, `k="10"`, `k="9"`, `k="ss1"`},
		},
		{
			"numbers without an end as keys",
			[]string{"CREATE TABLE t (k numeric PRIMARY KEY)", "INSERT INTO t VALUES ('NaN'),('Infinity'),('-Infinity'),(1.50),(1.5000001),(-1e20)"},
			[]string{"INSERT INTO t VALUES (0)"},
			[]string{
				`k="NaN"`, `k="Infinity"`, `k="-Infinity"`, `k="1.50"`, `k="1.5000001"`, `k="-100000000000000000000"`,
				`k="0"`,
			},
		},
		{
			"a partition that is attached later",
			[]string{
				"CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id)",
				"CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10)",
				"INSERT INTO t VALUES (1)",
			},
			[]string{
				"CREATE TABLE t2 (id int PRIMARY KEY)", "ALTER TABLE t ATTACH PARTITION t2 FOR VALUES FROM (10) TO (20)",
				"INSERT INTO t VALUES (11)", "UPDATE t SET id=12 WHERE id=1",
			},
			[]string{"id=i1", "id=i11", "id=i12"},
		},
		{
			"tables that no publication takes beside one that it does",
			[]string{
				"CREATE UNLOGGED TABLE u (id int PRIMARY KEY)", "CREATE TABLE t (id int PRIMARY KEY)",
				"CREATE VIEW v AS SELECT * FROM t",
				"CREATE MATERIALIZED VIEW m AS SELECT * FROM t", "INSERT INTO t VALUES (1)",
			},
			[]string{"INSERT INTO t VALUES (2)"},
			[]string{"id=i1", "id=i2"},
		},
		{
			"dates before the Gregorian calendar",
			[]string{
				"CREATE TABLE t (id int PRIMARY KEY, d date, at timestamp)",
				"INSERT INTO t VALUES (1, '1582-10-10', '0001-01-01 00:00:00')",
			},
			[]string{"INSERT INTO t SELECT 2, d, at FROM t"},
			[]string{`id=i1|d="1582-10-10"|at="0001-01-01 00:00:00"`, `id=i2|d="1582-10-10"|at="0001-01-01 00:00:00"`},
		},
		{
			"names of several bytes a character",
			[]string{`CREATE TABLE t (id int PRIMARY KEY, "名前😀" text)`, "INSERT INTO t VALUES (1, '山')"},
			[]string{"INSERT INTO t VALUES (2, '川')"},
			[]string{`id=i1|名前😀="山"`, `id=i2|名前😀="川"`},
		},
		{
			"negative and large amounts of money",
			[]string{"CREATE TABLE t (id int PRIMARY KEY, m money)", "INSERT INTO t VALUES (1, -1234.5)"},
			[]string{"INSERT INTO t VALUES (2, '-92233720368547758.08')"},
			[]string{`id=i1|m="-1234.50"`, `id=i2|m="-92233720368547758.08"`},
		},
		{
			"a transaction with a replication origin",
			[]string{"CREATE TABLE t (id int PRIMARY KEY)", "SELECT pg_replication_origin_create('{db}')"},
			[]string{
				"DO $$ BEGIN PERFORM pg_replication_origin_session_setup(current_database()); INSERT INTO t VALUES (1); COMMIT; PERFORM pg_replication_origin_session_reset(); END $$",
				"SELECT pg_replication_origin_drop(current_database())", "INSERT INTO t VALUES (2)",
			},
			[]string{"id=i1", "id=i2"},
		},
		{
			"types of one name in two schemas",
			[]string{
				"CREATE SCHEMA s", "CREATE DOMAIN s.d AS int", "CREATE DOMAIN d AS text",
				"CREATE TYPE s.int4 AS ENUM ('x')", "CREATE TABLE t (id int PRIMARY KEY, a s.d, b d, c s.int4)",
				"INSERT INTO t VALUES (1, 7, '07', 'x')",
			},
			[]string{"INSERT INTO t VALUES (2, 7, '07', 'x')"},
			[]string{`id=i1|a=i7|b="07"|c="x"`, `id=i2|a=i7|b="07"|c="x"`},
		},
		{
			"text search vectors",
			[]string{"CREATE TABLE t (id int PRIMARY KEY, v tsvector)", "INSERT INTO t VALUES (1, 'b:2A a:1')"},
			[]string{"INSERT INTO t SELECT 2, v FROM t"},
			[]string{`id=i1|v="'a':1 'b':2A"`, `id=i2|v="'a':1 'b':2A"`},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			srv := testkit.PostgreSQL(t)
			db, name := srv.Database(t)
			run := runner(t, db)
			for _, s := range c.setup {
				run(strings.ReplaceAll(s, "{db}", name))
			}
			cfg := config(srv, name, "incremental.snapshot.chunk.size", "2", "publish.via.partition.root", "true",
				"table.include.list", `public\.[tuvm]`)
			task := open(t, cfg, nil)
			steps := until(t, task, snapshotDone)
			run(c.then...)
			var got []string
			note := func(s step) bool {
				for _, e := range s.events {
					if e.After != "-" && e.After != "" && !slices.Contains(got, e.After) {
						got = append(got, e.After)
					}
				}
				return len(got) >= len(c.want)
			}
			for _, s := range steps {
				note(s)
			}
			until(t, task, note)
			slices.Sort(got)
			slices.Sort(c.want)
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// An underscore in a table's name is no wildcard, and a default keeps its quotes.
func TestReportedCatalog(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE axb (v int PRIMARY KEY, id int)",
		`CREATE TABLE a_b (id int PRIMARY KEY, v text DEFAULT 'it''s ''(x)''::text')`)
	task := open(t, config(srv, name, "snapshot.mode", "no_data"), nil)
	run("INSERT INTO a_b (id) VALUES (1)")
	table := readCanal(t, task, 1)[0].Table
	if !slices.Equal(table.Key, []int{0}) {
		t.Errorf("the key is %v", table.Key)
	}
	s, _ := parseSettings("c", config(srv, name))
	c, err := s.dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	var want string
	if err := db.QueryRowContext(t.Context(), "SELECT v FROM a_b").Scan(&want); err != nil {
		t.Fatal(err)
	}
	cat, err := c.catalog(t.Context(), tableID{"public", "a_b"}, 0)
	if err != nil || cat.columns[1].Default != want {
		t.Errorf("columns %+v, %v; want the default %q", cat, err, want)
	}
}

// Each table has one row, which the snapshot reads and the log then deletes. Debezium's envelope has the same row both
// times, unless the log has only the key.
func TestReportedEnvelopes(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE EXTENSION hstore", "CREATE DOMAIN n AS numeric(5,2)", "CREATE DOMAIN nn AS n",
		"CREATE DOMAIN list AS int[]")
	tables := map[string]struct{ columns, values, row, deleted string }{
		"none":      {"", "", `{}`, ""},
		`a\b"c.d e`: {`"""id""" int PRIMARY KEY, "x\y,z" int`, "1, 2", `{"\"id\"":1,"x\\y,z":2}`, ""},
		"domains":   {"a nn, b nn[], c list", "1.5, '{1.5}', '{1}'", `{"a":"AJY=","b":["AJY="],"c":[1]}`, ""},
		"arrays": {
			"a bytea[], b timetz[], c time[], d hstore[]", `'{"\\x00ff"}', '{24:00+02}', '{24:00}', '{a=>NULL}'`,
			`{"a":["AP8="],"b":["22:00:00Z"],"c":[86400000000],"d":["{\"a\":null}"]}`, "",
		},
		"no_commas": {
			"a box[], b int2vector, c oidvector", "'{(1,1),(0,0);(3,3),(2,2)}', '1 2', '3 4'",
			`{"a":"{(1,1),(0,0);(3,3),(2,2)}","b":"1 2","c":"3 4"}`, "",
		},
		"required": {
			"id int PRIMARY KEY, n numeric NOT NULL, i interval NOT NULL, m money NOT NULL", "1, 1, '1 s', -5",
			`{"id":1,"n":{"scale":0,"value":"AQ=="},"i":1000000,"m":"/gw="}`,
			`{"id":1,"n":{"scale":0,"value":"AA=="},"i":0,"m":"AA=="}`,
		},
	}
	want, got := map[string][]string{}, map[string][]string{}
	for table, c := range tables {
		quoted, values := quoteName(table), "VALUES ("+c.values+")"
		if c.values == "" {
			values = "DEFAULT VALUES"
		}
		run("CREATE TABLE "+quoted+" ("+c.columns+")", "INSERT INTO "+quoted+" "+values)
		if c.deleted == "" {
			c.deleted = c.row
			run("ALTER TABLE " + quoted + " REPLICA IDENTITY FULL")
		}
		want[table] = []string{"null " + c.row, c.deleted + " null"}
	}
	enc, err := convert.NewEncoder(convert.Config{
		Value: convert.Debezium, ValueOptions: map[string]string{"schemas.enable": "false"},
	})
	if err != nil {
		t.Fatal(err)
	}
	task := open(t, config(srv, name), nil)
	for n, deleted := 0, false; n < 2*len(tables); {
		b, err := task.Poll(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range b.Records {
			ev, ok := r.Value.(*record.ChangeEvent)
			if !ok {
				continue
			}
			var rows struct{ Before, After json.RawMessage }
			text, _, err := enc.Value(nil, r.Topic, ev)
			if err != nil || json.Unmarshal(text, &rows) != nil {
				t.Fatalf("%s: %s, %v", r.Topic, text, err)
			}
			got[ev.Table.Name] = append(got[ev.Table.Name], string(rows.Before)+" "+string(rows.After))
			n++
		}
		if !deleted && b.Offset.Position["snapshot_completed"] == true {
			deleted = true
			for table := range tables {
				run("DELETE FROM " + quoteName(table))
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// A unique index with an expression is no key: its plain columns alone are not unique. The slot's name is a number.
func TestIndexOnExpression(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE t (a int NOT NULL, b text NOT NULL)", "CREATE UNIQUE INDEX ON t (a, lower(b))",
		"ALTER TABLE t REPLICA IDENTITY FULL")
	digits := strings.Join(strings.FieldsFunc(name, func(r rune) bool { return r < '0' || r > '9' }), "")
	task := open(t, config(srv, name, "snapshot.mode", "no_data", "slot.name", digits), nil)
	run("INSERT INTO t VALUES (1, 'x')")
	if got := flat(until(t, task, sees("t"))); got[0].Key != "" {
		t.Errorf("the key is %s", got[0].Key)
	}
}
