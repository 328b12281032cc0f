package pipelinetest

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

const proofEdgeTables = `
CREATE TABLE orders (id int PRIMARY KEY, c int, total numeric);
INSERT INTO orders SELECT i, i % 3000, i FROM generate_series(1, 6000) i;
CREATE TABLE unindexed (id int PRIMARY KEY, o bigint);
INSERT INTO unindexed SELECT i, i % 2000 FROM generate_series(1, 3000) i;
CREATE TABLE narrow (id smallint PRIMARY KEY, name text);
INSERT INTO narrow SELECT i, 'n' || i FROM generate_series(1, 2500) i;
CREATE TABLE refs (id text PRIMARY KEY, c int);
INSERT INTO refs VALUES ('near', 1), ('beyond smallint', 100000);
CREATE TABLE keyless (v int, s text);
ALTER TABLE keyless REPLICA IDENTITY FULL;
INSERT INTO keyless VALUES (1, 'a'), (1, 'a'), (2, 'b');
CREATE TABLE vacant (id int PRIMARY KEY, s text);
CREATE TABLE late (id int PRIMARY KEY);
INSERT INTO late SELECT generate_series(1, 1600);
CREATE TABLE stamped (id int PRIMARY KEY);
CREATE TABLE parks (id int PRIMARY KEY, n int);
CREATE TABLE waits (id int PRIMARY KEY, n int);
INSERT INTO stamped VALUES (1)`

const proofEdgePipeline = `
pipeline: shop
verify: {every: "off"}
sources: [{url: %q}]
steps:
  - {mapping: 'row.change("s", "*")', tables: [keyless, vacant]}
  - {mapping: 'row.id > 1500 ? row.with({"z": row.id}) : row', tables: [late]}
  - {mapping: 'row.with({"o": origin})', tables: [stamped]}
  - {mapping: 'row.with({"q": 10 / row.n})', tables: [parks], on_error: suspend-row}
  - {mapping: 'row.with({"q": 10 / row.n})', tables: [waits]}
targets:
  - url: %q
    steps:
      - join:
          table: orders
          with:
            c: {table: narrow, on: c=id, columns: [name], missing: drop}
            items: {table: unindexed, on: id=o, as: list}
      - join: {table: refs, with: {part: {table: narrow, on: c=id, as: object}}}
      - sum: {table: orders, by: [c], columns: [total]}
`

// The tables need several batches, a part on the disk, a second start, or have failing rows.
func TestProofEdges(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, copied := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "")
	r := &proofRun{node: startNode(t)}
	execute(t, source.db, proofEdgeTables)
	r.apply(fmt.Sprintf(proofEdgePipeline, source.url(), copied.url()))
	t.Cleanup(func() {
		_, err := api.NewClient(r.REST).DeletePipeline(context.WithoutCancel(t.Context()), "shop", true,
			api.DiscardWaiting)
		check(t, err)
	})
	r.wait("shop")
	output(t, r.pipeline("verify", "shop"))
	r.awaitStatus("shop", "without columns o")

	execute(t, source.db, "INSERT INTO parks VALUES (1, 0), (2, 1); INSERT INTO waits VALUES (1, 0), (2, 1)")
	execute(t, copied.db, `UPDATE orders SET items = '[]' WHERE id = 77; DELETE FROM totals WHERE c = 5;
		UPDATE refs SET part = NULL; DELETE FROM keyless WHERE v = 2; INSERT INTO vacant (id) VALUES (1);
		UPDATE late SET z = 1 WHERE id = 1599`)
	want := map[string]string{
		"orders": "different changed id=77 (items)", "totals": "different missing group_key=5",
		"refs": "different changed id=near (part)", "keyless": "different missing v=2 s=*",
		"vacant": "different extra id=1", "late": "different changed id=1599 (z)",
		"parks": "partial ", "waits": "unknown ",
	}
	results, _ := r.verify("orders", "totals", "refs", "keyless", "vacant", "late", "parks", "waits")
	for _, p := range results {
		if expected := want[strings.TrimPrefix(p.Table, "public.")]; p.Result+" "+strings.Join(p.Keys, "; ") != expected {
			t.Errorf("want %s, got %+v", expected, p)
		}
	}
}
