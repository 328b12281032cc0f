package sqlsink

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/mysql"
	"github.com/millrace/millrace/connectors/sqlsink/internal/postgres"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// PostgreSQL's tables are told apart by their schemas, and ${source.db} is the database all the same.
func TestNamesOfTables(t *testing.T) {
	t.Parallel()
	postgres, mysql := &record.Table{Catalog: "shopdb", Database: "eu", Name: "orders"}, &record.Table{Database: "shop", Name: "orders"}
	for _, c := range []struct {
		format string
		src    *record.Table
		want   string
	}{
		{"${source.schema}_${source.table}", postgres, "eu_orders"},
		{"${database}_${table}", postgres, "eu_orders"},
		{"${source.db}_${source.table}", postgres, "shopdb_orders"},
		{"${source.db}_${source.table}", mysql, "shop_orders"},
		{"${topic}", postgres, "p_eu_orders"},
	} {
		at, err := places(map[string]string{"connector.class": debeziumClass, URL: "mysql://h/d", "collection.name.format": c.format})
		if err != nil {
			t.Fatal(err)
		}
		if _, got := at.Target(c.src, "p.eu.orders"); got != c.want {
			t.Errorf("%s: %s, want %s", c.format, got, c.want)
		}
	}
}

// MySQL would make ?1 of the name 😀1, and the sink would write nothing into a column that it does not find again.
func TestNamesThatMySQLChanges(t *testing.T) {
	t.Parallel()
	c := col("😀1", "int")
	if typ, err := mysql.Dialect.TypeOf(&c, false); err == nil || !strings.Contains(err.Error(), "rename it") {
		t.Errorf("a column: %q, %v", typ, err)
	}
	if err := mysql.Dialect.CheckTable("a😀"); err == nil {
		t.Error("a table's name is taken")
	}
	if err := mysql.Dialect.CheckTable("größe 中文"); err != nil {
		t.Error(err)
	}
}

// PostgreSQL tells ID from id, and MySQL does not.
func TestColumnsThatDifferInCase(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		both := &record.Table{
			Database: "d", Name: "orders", Key: []int{0},
			Columns: []record.Column{col("id", "int"), col("ID", "int")},
		}
		err := put(t, k, &record.ChangeEvent{
			Table: both, Op: record.OpCreate,
			After: record.Row{record.Int(1), record.Int(2)},
		})
		if s.kind != "postgres" {
			if !ofTable(err) || !strings.Contains(err.Error(), "differ only in case") {
				t.Errorf("%v, want an error of the table", err)
			}
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, `SELECT concat(id, ' ', "ID") FROM orders`); got != "1 2" {
			t.Errorf("%s, want 1 2", got)
		}
		// Another source's ID is the table's id where it has no other column for that.
		s.exec(t, `ALTER TABLE orders DROP "ID"`)
		upper := &record.Table{Database: "e", Name: "orders", Key: []int{0}, Columns: []record.Column{col("ID", "int")}}
		if err := put(t, s.sink(t, 2, Evolution, "evolve"), &record.ChangeEvent{
			Table: upper, Op: record.OpCreate, After: record.Row{record.Int(7)},
		}); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders"); got != "1 7" {
			t.Errorf("%s, want 1 7", got)
		}
	})
}

// PostgreSQL's numbers may have digits on one side of the point alone.
func TestScalesBeyondPrecision(t *testing.T) {
	t.Parallel()
	for decl, want := range map[string][2]string{
		"numeric(3,-2)": {"numeric(5)", "decimal(5)"}, "numeric(3,5)": {"numeric(5,5)", "decimal(5,5)"},
		"numeric(3,-2)[]": {"numeric(5)[]", "longtext"}, "numeric(8,2)": {"numeric(8,2)", "decimal(8,2)"},
	} {
		c := record.ParseCanalType(decl)
		for i, d := range []sqldb.Dialect{postgres.Dialect, mysql.Dialect} {
			if got, err := d.TypeOf(&c, false); got != want[i] || err != nil {
				t.Errorf("%s: %s, %v, want %s", decl, got, err, want[i])
			}
		}
	}
}

// Members may hold backslashes, as paths do.
func TestMembersWithBackslashes(t *testing.T) {
	t.Parallel()
	for decl, ok := range map[string]bool{
		`enum('C:\\tmp','b''c')`: true, `set('a\\')`: true, `enum('a\\') /* ','b')`: false, `enum('a'),x int`: false,
	} {
		c := record.ParseMySQLType(decl)
		if typ, err := mysql.Dialect.TypeOf(&c, false); (err == nil) != ok || ok && typ != decl {
			t.Errorf("%s: %q, %v", decl, typ, err)
		}
	}
}
