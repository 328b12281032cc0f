package pipelinetest

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The programs in testdata/handler_values compute the view wanted. PostgreSQL judges their values and
// types.
func TestHandlersComputeAsSQL(t *testing.T) {
	testkit.Integration(t, "PostgreSQL, Python and Node.js")
	t.Parallel()
	r := &recipeRun{source: sourceServer(t, "postgres")(t), node: startNode(t)}
	r.write(`CREATE TYPE mood AS ENUM ('sad', 'happy')`,
		`CREATE TABLE orders (code char(6) PRIMARY KEY, mood mood, tags text[], amounts numeric(10,2)[],
			times timestamptz[], blobs bytea[], grid int[], codes varchar(3)[], ratios float8[], paid numeric(10,2),
			due numeric(10,2), placed timestamp, units int, packs int, cash money DEFAULT 1.25)`,
		`INSERT INTO orders VALUES
			('a', 'sad', '{novip}', '{0.10,NULL}', '{"2024-02-29 23:30:00.000001+00"}', ARRAY['\x00ff'::bytea, '\x22'],
				'{{1,2},{3,NULL}}', '{x,yz}', '{0.1,NaN,1e300}', 9, 10, '2024-08-01 09:30', 6, 3),
			('bc', 'happy', NULL, '{}', '{}', '{}', '{}', NULL, NULL, 0.3, 0.1, '2024-08-01 12:00', 4, 1)`,
		`CREATE VIEW wanted AS SELECT code, coalesce('vip' = ANY (tags), false) AS vip,
			tags || (code || ', ' || mood) AS tags,
			ARRAY(SELECT a + paid FROM unnest(amounts) a)::numeric(10,2)[] AS amounts,
			ARRAY(SELECT t + '1 hour' FROM unnest(times) t) AS times,
			ARRAY(SELECT b FROM unnest(blobs) WITH ORDINALITY AS x(b, n) ORDER BY n DESC) AS blobs,
			ARRAY(SELECT ARRAY[grid[i][1] + 1, grid[i][2]] FROM generate_subscripts(grid, 1) i) AS grid,
			codes AS labels, ratios, paid + due AS total, paid > due AS overpaid,
			placed >= '2024-08-01 12:00:00' AS late, units::float8 / packs AS per_pack FROM orders`)
	copies, targets := map[string]*database{}, ""
	for _, language := range []string{"go", "python", "typescript"} {
		r.deployFolder("handler_values", language, language, "")
		copies[language] = postgresDatabase(t, "")
		targets += fmt.Sprintf(`{name: %s, url: "%s", steps: [{function: %[1]s}]},`, language, copies[language].url())
	}
	r.apply(fmt.Sprintf(`{pipeline: shop, sources: [{url: "%s"}], targets: [%s]}`, r.source.url(), targets))

	const values = `SELECT (code::text, vip, tags, amounts, times, blobs, grid, labels, ratios, total, overpaid, late,
		per_pack)::text FROM %s ORDER BY code`
	const types = `SELECT concat_ws(', ', pg_typeof(tags), pg_typeof(amounts), pg_typeof(times), pg_typeof(blobs),
		pg_typeof(grid), pg_typeof(labels), pg_typeof(ratios), pg_typeof(total), pg_typeof(per_pack)) FROM %s LIMIT 1`
	compare := func() {
		t.Helper()
		r.wait("shop")
		for language, c := range copies {
			for _, query := range []string{values, types} {
				got, want := c.answer(t, fmt.Sprintf(query, "orders")), r.source.answer(t, fmt.Sprintf(query, "wanted"))
				if got != want {
					t.Errorf("%s:\ngot  %s\nwant %s", language, got, want)
				}
			}
		}
	}
	compare() // per_pack is still whole in each row
	r.write(`UPDATE orders SET tags = '{vip,NULL,"NULL","\"{"}', units = 7, paid = 10.5 WHERE code = 'a'`,
		`UPDATE orders SET code = 'def' WHERE code = 'bc'`)
	compare()
	want := r.source.answer(t, "SELECT (cash * packs)::text FROM orders ORDER BY code")
	copies["python"].expect(t, "SELECT cash::text FROM orders ORDER BY code", want)
	output(t, r.pipeline("verify", "shop"))
}
