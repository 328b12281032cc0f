package sqlsink

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/mysql"
)

// Rows that the sink writes ahead as text equal those that the driver writes, as the server compares them.
func TestValuesAhead(t *testing.T) {
	hard := &record.Table{Database: "d", Name: "hard", Key: []int{0}, Columns: []record.Column{
		col("id", "int"), col("t", "longtext"), col("b", "longblob"),
	}}
	var rows []record.Row
	add := func(s string, b ...byte) {
		rows = append(rows, record.Row{record.Int(int64(len(rows))), text(s), record.Bytes(b)})
	}
	for c := range 256 {
		add(string(rune(c)), byte(c))
		add("'"+string(rune(c))+`\'?\`, byte(c), '\'', byte(c), '\\')
	}
	add("")
	add(`'); DROP TABLE hard; -- \0\Z\%`, 0, '0')
	add(strings.Repeat("'", mysql.AheadBytes/2+1))
	servers(t, func(t *testing.T, s server) {
		if s.kind == "postgres" {
			return // it gets its rows by COPY
		}
		g := connectortest.Generate(t, 200)
		for table, rows := range map[*record.Table][]record.Row{g.Table: g.Rows, hard: rows} {
			var events []*record.ChangeEvent
			for _, row := range rows {
				events = append(events, &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row})
			}
			// A flush's first statement is the driver's.
			for _, size := range []string{"5000", "1", "7"} {
				k := s.sink(t, 1, BatchSize, size, TableFormat, table.Name+size)
				if err := put(t, k, events...); err != nil {
					t.Fatal(err)
				}
			}
			for _, c := range table.Columns {
				for _, size := range []string{"1", "7"} {
					got := s.value(t, fmt.Sprintf("SELECT COUNT(*) FROM %[1]s5000 a JOIN %[1]s%[2]s b USING (id) "+
						"WHERE CAST(a.%[3]s AS BINARY) <=> CAST(b.%[3]s AS BINARY)", table.Name, size, c.Name))
					if got != fmt.Sprint(len(rows)) {
						t.Errorf("%s, batch.size=%s: %s of %d values are equal", c.Type, size, got, len(rows))
					}
				}
			}
		}
	})
}

// A value without a form, or one that the server refuses, is blamed on its own record in a later statement too.
func TestBlameAhead(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE numbers (id int PRIMARY KEY, n int CHECK (n <> 13))")
		table := &record.Table{Database: "d", Name: "numbers", Key: []int{0}, Columns: []record.Column{
			col("id", "int"), col("n", "decimal(9,1)"),
		}}
		var events []*record.ChangeEvent
		for i, n := range []string{"1", "2", "3", "13", "5", "6", "7.5", "8"} {
			row := record.Row{record.Int(int64(i)), text(n)}
			events = append(events, &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row})
		}
		var blamed []int
		for _, b := range connectors.Blamed(put(t, s.sink(t, 1, BatchSize, "2"), events...)) {
			blamed = append(blamed, b.Index)
		}
		if fmt.Sprint(blamed) != "[3 6]" {
			t.Errorf("blamed records %v", blamed)
		}
	})
}
