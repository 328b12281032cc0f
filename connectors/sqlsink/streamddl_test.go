package sqlsink

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

func streamColumns(t *testing.T, s server) {
	f, a := newFeed(t, s), declare("a", "cols", "1 *id int", "2 a int", "3 b varchar(9)", "4 c int")
	f.load(a, a.insert(1, 2, "x", 4))
	s.exec(t, "CREATE INDEX by_b ON cols (b)")
	f.describe(declare("a", "cols", "1 *id varchar(9)", "2 a text", "3 b longblob"))
	f.want("SELECT * FROM cols", "1:2:x:4")
	a = declare("a", "cols", "1 *id int", "2 a bigint", "3 b date", "5 c int")
	f.describe(a)
	f.want("SELECT id, a+1, b, c, "+tables.FreeAsideName("c", nil)+" FROM cols", "1:3:::4")
	f.wantFindings(1)
	f.load(a, a.insert(1, 2, "2024-01-01", 5))
	f.want("SELECT CONCAT(b), c FROM cols", "2024-01-01:5")
	f.wantFindings(0)

	b := declare("b", "retyped", "1 *id int", "2 bits bit(3)", "3 v varchar(1)", "4 ip inet6")
	f.load(b, b.insert(1, record.Uint(5), "a", "::1"))
	b = declare("b", "retyped", "1 *id int", "2 bits bit(4)", "3 v text")
	b.Columns[2].Type, b.Columns[2].Guessed = tables.UnboundedText, true
	f.describe(b)
	f.write(b.insert(2, record.Uint(5), "long"))
	f.want("SELECT v FROM retyped WHERE bits=b'0101'", "a long")

	c := declare("c", "members", "1 *id int", "2 e enum('a','b')")
	f.load(c, c.insert(1, "a"))
	c = declare("c", "members", "1 *id int", "2 e enum('b','c')")
	c.Columns[1].Added, c.Columns[1].HasDefault, c.Columns[1].Default = true, true, "a"
	f.load(c, c.insert(1, "c"))
	f.want("SELECT e FROM members", "c")
	f.wantFindings(0)
}

// A column that a user drops in the target comes back only with its values.
func streamLostColumn(t *testing.T, s server) {
	f, a := newFeed(t, s), declare("a", "lost", "1 *id int", "2 v bpchar")
	f.load(a, a.insert(1, "one"))
	s.exec(t, "ALTER TABLE lost DROP v")
	if err := f.put(a.insert(2, "two")).Flush(t.Context()); err == nil || !strings.Contains(err.Error(), "reload") {
		t.Fatalf("got %v, want the advice to reload", err)
	}
	f.load(a, a.insert(1, "one"), a.insert(2, "two"))
	f.want("SELECT v FROM lost", "one two")
}

func streamCrashes(t *testing.T, s server) {
	f, a := newFeed(t, s, DropEnabled, "true"), declare("a", "crash", "1 *id int", "2 a int", "3 b int", "4 c int")
	b := declare("b", "crash2", "1 n int")
	f.load(a, a.insert(1, 2, 3, 4))
	f.load(b, b.insert(9))
	f.crashes = s.kind == "mariadb" // PostgreSQL needs only one transaction, and MySQL's DDL is slow
	f.describe(declare("a", "crash", "1 *id int", "2 b int", "3 a text", "5 c int"))
	b.Name = "crash"
	f.describe(b)
	f.load(b, b.insert(8))
	f.crashes = false
	f.describe(declare("a", "crash2", "1 *id int", "2 b int", "3 a text", "5 c int"))
	f.want("SELECT a, b, t.* FROM crash2 t", "3:2:1:2:3:")
	f.want("SELECT * FROM crash", "8")
	f.event(connectors.TableDropped, b, "")
	f.wantTables("crash%", "1")
	f.wantFindings(0)
}

func streamKeys(t *testing.T, s server) {
	f, a := newFeed(t, s), declare("a", "rekeyed", "1 *id int", "2 v text")
	f.load(a, a.insert(1, "a"), a.insert(2, "b"))
	a = declare("a", "rekeyed", "1 id int", "2 *v text")
	f.describe(a)
	f.write(a.insert(1, "c"), a.insert(nil, "d"))

	a = declare("a", "rekeyed", "1 id int", "3 *k text") // the present rows have no value for this key
	f.event(connectors.TableReloadBegun, a, "r")
	f.write(a.insert(1, "x"), a.insert(2, "X"))
	a = declare("a", "rekeyed", "1 n int", "3 *k text", "4 added int")
	a.Columns[2].Added, a.Columns[2].HasDefault, a.Columns[2].Default = true, true, "7"
	f.event(connectors.TableDescribed, a, "r")
	f.want("SELECT n, v FROM rekeyed", "1:a 1:c 2:b :d")
	f.event(connectors.TableReloadEnded, a, "r")
	f.write(a.update(1, "x", 7, 3, "x", 8))
	f.want("SELECT n, k, added FROM rekeyed", "2:X:7 3:x:8")

	a = declare("a", "rekeyed", "1 n int", "3 k text")
	f.load(a, a.insert(1, nil), a.insert(1, nil))
	f.want("SELECT n FROM rekeyed", "1 1")
	f.wantFindings(0)
}

func streamTables(t *testing.T, s server) {
	f, a := newFeed(t, s, "table.routes", `p\.far\..* => far.${table}`), declare("a", "kept", "1 *id int")
	f.load(a, a.insert(1))
	f.event(connectors.TableDropped, a, "")
	f.want("SELECT * FROM kept", "1")
	b, twin := declare("b", "kept", "1 *k varchar(9)"), declare("c", "kept", "1 *id int")
	f.load(b, b.insert("x"))
	f.wantTables("kept__old%", "1")
	if twin.Database = "other"; !ofTable(f.tryEvent(connectors.TableDescribed, twin, "")) {
		t.Error("two tables share a target")
	}
	b.Database = "far"
	f.describe(b, twin)
	f.want("SELECT * FROM "+f.task.dialect.Quote("far.kept"), "x")
}

func streamShards(t *testing.T, s server) {
	f := newFeed(t, s, TableFormat, "merged", tables.Merge, "true", tables.ShardColumn, "shard", DropEnabled, "true")
	shard := func(name string, columns ...string) sourceTable {
		return declare(name, name, append([]string{"0 *shard varchar(99)", "1 *id int"}, columns...)...)
	}
	altered := func(name, filled string) sourceTable {
		table := shard(name, "2 w int", "3 added text")
		table.Columns[3].Added, table.Columns[3].HasDefault, table.Columns[3].Default = true, true, filled
		return table
	}
	a, b := shard("a", "2 v int"), shard("b", "2 v int")
	f.load(a, a.insert("p.d.a", 1, 10), a.insert("p.d.a", 2, 20))
	f.load(b, b.insert("p.d.b", 1, 30))
	f.load(a, a.insert("p.d.a", 1, 10))
	f.describe(altered("a", "x"))
	f.write(b.insert("p.d.b", 2, 40))
	f.want("SELECT v, w, added FROM merged", "30:: 40:: :10:x")
	b = altered("b", "y")
	f.describe(b)
	f.want("SELECT * FROM merged", "p.d.a:1:10:x p.d.b:1:30:y p.d.b:2:40:y")
	f.event(connectors.TableDropped, b, "")
	f.want("SELECT w FROM merged", "10")

	// A renamed shard is a drop and a new table, in either order.
	f.config[DropEnabled] = "false"
	f.restart()
	c, d := shard("c", "2 w int"), shard("d", "2 w int")
	f.event(connectors.TableDropped, a, "")
	f.load(c, c.insert("p.d.c", 1, 10))
	f.load(d, d.insert("p.d.d", 1, 10))
	f.event(connectors.TableDropped, c, "")
	f.want("SELECT shard FROM merged", "p.d.d")
	f.wantTables("merged__old%", "2")
	f.wantFindings(0)
}
