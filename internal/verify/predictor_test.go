package verify

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
)

// If the checksums of equal tables differed, a comparison would silently read all rows.
func TestChecksumsBehindMasks(t *testing.T) {
	const constant = `é'\?`
	hash := func(text []byte) []byte { return fmt.Appendf(nil, "%x", sha256.Sum256(text)) }
	shortcuts := map[string]*Shortcut{
		"in the server": {Masks: map[string]Mask{"a": {Hash: true}, "b": {Text: constant}}},
		"evaluated": {
			Inputs: []Input{{Name: "a"}, {Name: "b", Opaque: true}}, Outputs: []string{"a", "b"},
			Evaluate: func(_ context.Context, in []sql.RawBytes) (change.Row, Prediction) {
				if in[1] == nil {
					return nil, Written
				}
				return change.Row{
					{Name: "a", Type: change.Text, Value: hash(in[0])}, {Name: "b", Type: change.Text, Value: []byte(constant)},
				}, Written
			},
		},
	}
	columns := []record.Column{
		change.Column("id", "int"), change.Column("n", "int"), change.Column("a", "text"), change.Column("b", "text"),
	}
	for _, kinds := range [][2]string{{"mysql", "postgres"}, {"postgres", "mariadb"}, {"mariadb", "mysql"}} {
		from, to := empty(t, kinds[0]), empty(t, kinds[1])
		const create = "CREATE TABLE t (id int PRIMARY KEY, n int, a text, b text)"
		from.exec(create, "INSERT INTO t VALUES (1, 1, 'zoë', 'clear'), (2, 2, NULL, NULL)")
		to.exec(create)
		masked := fmt.Sprintf("INSERT INTO t VALUES (1, 1, '%s', %s), (2, 2, NULL, NULL)",
			hash([]byte("zoë")), (&column{pg: to.Postgres}).literal(pair{}, constant))
		for name, shortcut := range shortcuts {
			source := from.place("t")
			source.Derived = &Derived{Columns: columns, Key: []string{"id"}, ByKey: true, Shortcut: shortcut}
			c := New(Options{Source: source, Copy: to.place("t")})
			c.report = &Report{}
			err := c.match(t.Context())
			if err == nil {
				c.predictor, err = c.newPredictor(t.Context())
			}
			if c.predictor == nil {
				t.Fatalf("%v, %s: no predictor: %v", kinds, name, err)
			}
			for _, damage := range []string{"n = n", "n = 0", "a = 'zoë'", "b = 'clear'", "b = NULL", "id = 3"} {
				to.exec("DELETE FROM t", masked, "UPDATE t SET "+damage+" WHERE id = 1")
				if same, rows, err := c.sameTotals(t.Context(), nil, nil); rows != 2 || same != (damage == "n = n") {
					t.Errorf("%v, %s, %s: equal %v, %d rows, %v", kinds, name, damage, same, rows, err)
				}
			}
		}
	}
}
