package clickhousesink

import (
	"context"
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/sqlsink"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The server removes rows by its rules. Only the loss of the others is a difference.
func TestExpiredRowsAreNotMissing(t *testing.T) {
	pg, k := testkit.PostgreSQL(t), currentKitchen(t)
	_, name := pg.Database(t)
	db, err := sqlsink.Open(t.Context(), connectors.Database{URL: pg.WithDatabase(name)})
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	const values = ` VALUES (1, '2001-01-01 00:00:00.5', 'a, b'), (2, '2001-01-01 00:00:00', NULL),
		(3, '2090-01-01 00:00:00', 'a, b')`
	_, err = db.ExecContext(t.Context(), "CREATE TABLE t (id int PRIMARY KEY, at timestamp, v text); INSERT INTO t"+values)
	must(t, err)
	source, copied := verify.Place{DB: db.DB, Postgres: true}, copyIn(t, k)
	copied.Expiry = func(ctx context.Context, known []string) (*contract.Expiry, error) {
		of := contract.ExpiringCopy{DB: &contract.Database{Reader: copied.Reader}, Table: "t", Known: known}
		return new(task).ReadExpiry(ctx, nil, of)
	}
	const due = " TTL toDateTime(at) + INTERVAL 1 DAY"
	for _, c := range []struct{ columns, rules, lost, skipped string }{
		{"", due, `"missing"`, ""},
		{"", due + " WHERE ifNull(v, '') = 'a, b', toDate(at) RECOMPRESS CODEC(ZSTD)", `"missing" "missing"`, ""},
		{", day Date MATERIALIZED toDate(at)", " TTL day + 1", `"missing"`, `"day"`},
		{", added DateTime DEFAULT now()", " TTL added + INTERVAL 1 DAY WHERE id < 3", `"missing"`, `"added"`},
		{due, "", `"missing" "missing" "missing"`, `"v"`},
	} {
		k.rows(t, "CREATE OR REPLACE TABLE t (id Int32, at DateTime64(6, 'UTC'), v Nullable(String)"+c.columns+
			") ENGINE = MergeTree ORDER BY id"+c.rules)
		expect := func(found string) {
			t.Helper()
			want := fmt.Sprintf("3 rows [%s], not compared [%s]", found, c.skipped)
			if got := differences(t, source, copied, "t"); got != want {
				t.Errorf("%s%s: %s, want %s", c.columns, c.rules, got, want)
			}
		}
		expect(c.lost)
		k.rows(t, "INSERT INTO t (id, at, v)"+values)
		k.rows(t, "OPTIMIZE TABLE t FINAL")
		expect("")
	}
}

func FuzzParseTTL(f *testing.F) {
	f.Add("CREATE TABLE t (`a` Date TTL b) ENGINE = MergeTree TTL a WHERE b = ',', c GROUP BY d, e SETTINGS x = 1")
	f.Fuzz(func(_ *testing.T, statement string) { parseTTL(statement) })
}
