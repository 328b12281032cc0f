package sqlsink

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/postgres"
)

// An idle sink must not keep a migration or a cut-over from dropping a type that its table has used.
func TestIdleSinkHoldsNoUserTypes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ create, column, value, drop string }{
		"enum":   {"TYPE own AS ENUM ('a')", "own", "a", "TYPE"},
		"array":  {"TYPE own AS ENUM ('a')", "own[]", "{a}", "TYPE"},
		"domain": {"DOMAIN own AS text", "own", "a", "DOMAIN"},
	} {
		t.Run(name, func(t *testing.T) {
			s := pgServer(t)
			s.exec(t, "CREATE "+c.create, "CREATE TABLE orders (id int PRIMARY KEY, v "+c.column+")")
			k := s.sink(t, 1)
			// Few rows and many rows take different ways. Each way runs in two transactions.
			for _, rows := range []int64{1, 1, postgres.BinaryLeast, postgres.BinaryLeast} {
				var events []*record.ChangeEvent
				for id := range rows {
					events = append(events, ev(simple(), record.OpUpdate, id, c.value))
				}
				if err := put(t, k, events...); err != nil {
					t.Fatal(err)
				}
				if got := s.value(t, "SELECT count(*) FROM orders WHERE v::text = '"+c.value+"'"); got != fmt.Sprint(rows) {
					t.Fatalf("the table has %s rows, want %d", got, rows)
				}
			}
			s.exec(t, "ALTER TABLE orders ALTER v TYPE text", "DROP "+c.drop+" own")
		})
	}
}
