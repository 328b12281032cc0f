package sqlsink

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestTablesThatDoNotFit: a table that the server can't have fails the task, and the error names the way
// out. Where the same values fit into smaller columns, the sink makes those.
func TestTablesThatDoNotFit(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		many := &record.Table{Database: "d", Name: "many"}
		row := record.Row{}
		for i := range 40 {
			many.Columns, many.Key = append(many.Columns, col(fmt.Sprint("k", i), "int")), append(many.Key, i)
			row = append(row, record.Int(int64(i)))
		}
		small := tableOf("small", "id", "int")
		for range 2 {
			err := put(t, k, event(record.OpCreate, small, record.Int(1)), event(record.OpCreate, many, row...))
			if !ofTable(err) || !strings.Contains(err.Error(), "table many") ||
				!strings.Contains(err.Error(), "pk.fields") {
				t.Errorf("a key of 40 columns: %v", err)
			}
		}
		if err := put(t, k, event(record.OpCreate, small, record.Int(1))); err != nil {
			t.Error(err)
		}

		columns, long := []string{"id", "varchar(2000)"}, text(strings.Repeat("é", 4000))
		for i := range 20 {
			columns = append(columns, fmt.Sprint("c", i), "varchar(4000)")
		}
		wide := tableOf("wide", columns...)
		row = append(record.Row{text("a")}, make(record.Row, 20)...)
		for i := range 20 {
			row[1+i] = long
		}
		if err := put(t, k, event(record.OpCreate, wide, row...)); err != nil {
			t.Fatal(err)
		}
		more := tableOf("wide", append(columns, "more", "varchar(4000)")...)
		if err := put(t, k, event(record.OpUpdate, more, append(row, long)...)); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT char_length(c19)+char_length(more) FROM wide"); got != "8000" {
			t.Errorf("%s characters", got)
		}
		row[0] = text(strings.Repeat("k", 1999))
		if err := put(t, k, event(record.OpCreate, wide, row...)); s.kind != "postgres" && len(connectors.Blamed(err)) != 1 {
			t.Errorf("a key that is too long for the index: %v", err)
		}
	})
}

// TestDurationsInTime: MySQL's TIME has more than the hours of a day. PostgreSQL's time has not, but its interval has.
func TestDurationsInTime(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		own := tableOf("own", "id", "int", "t", "time(1)")
		values := []string{"10:11:12.5", "24:00:00.0", "838:59:59.0", "-00:00:01.0"}
		for i, v := range values {
			err := put(t, k, event(record.OpCreate, own, record.Int(int64(i)), text(v)))
			if bad := s.kind == "postgres" && i > 1; bad != (err != nil) || bad && !strings.Contains(err.Error(), "make the column interval") {
				t.Errorf("%s: %v", v, err)
			}
		}
		if s.kind != "postgres" {
			return
		}
		s.exec(t, "CREATE TABLE spans (id int PRIMARY KEY, t interval)")
		spans := tableOf("spans", "id", "int", "t", "time(1)")
		for i, v := range values {
			if err := put(t, k, event(record.OpCreate, spans, record.Int(int64(i)), text(v))); err != nil {
				t.Errorf("%s: %v", v, err)
			}
		}
		got := s.value(t, "SELECT string_agg(t::text, ' ' ORDER BY id) FROM spans")
		if got != "10:11:12.5 24:00:00 838:59:59 -00:00:01" {
			t.Error(got)
		}
	})
}

// TestVectorsAnywhere: a server without the type gets the bytes, and an empty vector is the fault of its row alone.
func TestVectorsAnywhere(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		v := tableOf("v", "id", "int", "e", "vector(2)")
		one := record.Bytes([]byte{0, 0, 128, 63, 0, 0, 0, 64})
		if err := put(t, k, event(record.OpCreate, v, record.Int(1), one)); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT count(*) FROM v WHERE e IS NOT NULL"); got != "1" {
			t.Errorf("%s rows", got)
		}
		err := put(t, k, event(record.OpCreate, v, record.Int(2), record.Bytes([]byte{})))
		if err != nil && len(connectors.Blamed(err)) != 1 {
			t.Error(err)
		}
	})
}

// TestKeyRenamed: when the source renames a column of the key, the sink leaves the table as it is and says what to do.
// Once the column has its new name, the rows go on.
func TestKeyRenamed(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		if err := put(t, k, event(record.OpCreate, tableOf("r", "id", "int", "v", "int"), record.Int(1),
			record.Int(1))); err != nil {
			t.Fatal(err)
		}
		renamed := tableOf("r", "order_id", "int", "v", "int")
		err := put(t, k, event(record.OpUpdate, renamed, record.Int(1), record.Int(2)))
		if err == nil || !strings.Contains(err.Error(), "its own key is (id)") ||
			!strings.Contains(err.Error(), "rename it here") {
			t.Errorf("before the rename: %v", err)
		}
		s.exec(t, "ALTER TABLE r RENAME COLUMN id TO order_id")
		if err := put(t, k, event(record.OpUpdate, renamed, record.Int(1), record.Int(2))); err != nil {
			t.Errorf("after the rename: %v", err)
		}
		if got := s.value(t, "SELECT sum(v) FROM r"); got != "2" {
			t.Errorf("the sum is %s", got)
		}
	})
}

// MySQL 8 answers the type VECTOR with a syntax error. Newer servers give the same error if the word is misplaced.
func TestVectorAsSyntaxError(t *testing.T) {
	s := mysqlServer(t, testkit.MySQL)
	k := s.sink(t, 1)
	for word, lacking := range map[string]bool{"vector(2)": true, "victor(2)": false} {
		_, err := s.db.ExecContext(t.Context(), "CREATE TABLE v (e int "+word+")")
		if way := k.db.Unfit(err); strings.Contains(way, "lacks the type") != lacking {
			t.Errorf("the sink explains %v with %q", err, way)
		}
	}
}
