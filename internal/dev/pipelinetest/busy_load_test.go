package pipelinetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const busyRows = 12_000

// busyTable is a table of tickets. touch adds a view to the ticket with a number.
type busyTable struct {
	url   string
	touch func(ctx context.Context, number int) error
}

// TestBusyLoad loads and reloads a table whose rows change all the time, behind a step that drops
// these updates. The copy must have each row without a repair.
func TestBusyLoad(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	postgres := func(key string) func(*testing.T) busyTable {
		return func(t *testing.T) busyTable {
			d := postgresDatabase(t, "REPLICATION")
			execute(t, d.db, fmt.Sprintf(`CREATE TABLE tickets (id %s PRIMARY KEY, n int UNIQUE, views int DEFAULT 0,
				twice int GENERATED ALWAYS AS (2 * views) STORED, body text);
				INSERT INTO tickets (n, body) SELECT g, repeat('x', 200) FROM generate_series(1, %d) g;
				DELETE FROM tickets WHERE n <= 3000 AND n %% 2 = 0`, key, busyRows+1500))
			execute(t, d.db, "VACUUM tickets") // updates then move rows to the first pages
			return busyTable{d.url(), sqlTouch(d)}
		}
	}
	mariadb := func(t *testing.T) busyTable {
		d := mysqlSource(t, "mariadb", testkit.MariaDB(t))
		execute(t, d.db, "CREATE TABLE tickets (n int PRIMARY KEY, views int DEFAULT 0)")
		execute(t, d.db, fmt.Sprint("INSERT INTO tickets (n) SELECT seq FROM seq_1_to_", busyRows))
		return busyTable{d.url(), sqlTouch(d)}
	}
	for name, c := range map[string]struct {
		create func(*testing.T) busyTable
		config string
	}{
		"key order":     {create: postgres("serial")},
		"storage order": {create: postgres("uuid DEFAULT gen_random_uuid()")},
		"mariadb":       {create: mariadb},
		"helpers":       {create: mariadb, config: `, tasks.max: "2"`},
		"mongodb":       {create: busyCollection},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			table, copied, n := c.create(t), newTarget(t, "postgres", nil), startNode(t)
			ctx, stop := context.WithCancel(t.Context())
			var application sync.WaitGroup
			defer application.Wait()
			defer stop()
			application.Go(func() {
				for ctx.Err() == nil {
					if err := table.touch(ctx, 1+rand.N(busyRows)); err != nil && ctx.Err() == nil {
						t.Error(err)
					}
				}
			})
			n.apply(fmt.Sprintf(`{pipeline: p, verify: {every: "off"}, steps: [{mapping: 'op != "update"'}],
				sources: [{url: "%s", config: {snapshot.max.rows.per.second: "4000"%s}}], targets: [{url: "%s"}]}`,
				table.url, c.config, copied.url))
			requireAll := func(when string) {
				t.Helper()
				n.wait("p")
				// A generated column that the source looks up can be newer than its row, but not
				// older.
				found, err := copied.sql.query(`SELECT count(*) AS n FROM tickets t
					WHERE coalesce((to_jsonb(t)->>'twice')::int >= 2 * (to_jsonb(t)->>'views')::int, true)`)
				check(t, err)
				requireTexts(t, "rows after the "+when, found.texts("n"), fmt.Sprint(busyRows))
			}
			requireAll("load")
			output(t, n.pipeline("table", "reload", "p", "tickets"))
			requireAll("reload")
		})
	}
}

func sqlTouch(d *database) func(context.Context, int) error {
	return func(ctx context.Context, number int) error {
		_, err := d.db.ExecContext(ctx, fmt.Sprint("UPDATE tickets SET views = views + 1 WHERE n = ", number))
		return err
	}
}

func busyCollection(t *testing.T) busyTable {
	server := testkit.MongoDB(t)
	db, docs := server.Database(t), make([]any, busyRows)
	for i := range docs {
		docs[i] = bson.M{"_id": i + 1, "views": 0}
	}
	_, err := db.Collection("tickets").InsertMany(t.Context(), docs)
	check(t, err)
	return busyTable{mongoURL(t, server, db), func(ctx context.Context, number int) error {
		_, err := db.Collection("tickets").UpdateByID(ctx, number, bson.M{"$inc": bson.M{"views": 1}})
		return err
	}}
}
