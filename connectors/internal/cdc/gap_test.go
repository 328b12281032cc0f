package cdc_test

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify/contract"
)

// wantGap checks the report and the last token.
func (c *capture) wantGap(isOpen bool) {
	c.t.Helper()
	if id, _ := c.reported.Load("gap"); id != c.answer.Gap || (id != "") != isOpen {
		c.t.Fatalf("the report has the gap %q, and the token %q; want a gap: %v", id, c.answer.Gap, isOpen)
	}
}

// wantMissing checks that the table "gone" has its copy, and whether a finding names it.
func (c *capture) wantMissing(isMissing bool) {
	c.t.Helper()
	found, _ := c.reported.Load("copies")
	if c.tables["gone"] == nil || strings.Contains(fmt.Sprint(found), "gone, but its log shows no drop") != isMissing {
		c.t.Fatalf("the copy is %v, and the findings are %v", c.tables["gone"], found)
	}
}

// loseLog runs statements that the source never sees.
func (c *capture) loseLog(statements ...string) {
	c.stop()
	c.exec(statements...)
	testkit.Eventually(c.t, time.Minute, "the loss of the log", func() error {
		_, err := c.db.Exec(c.either(
			"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database=current_database()",
			fmt.Sprint("RESET MASTER TO ", 1000*c.token)))
		return err
	})
}

func TestLostLogLimitsReloads(t *testing.T) {
	on(t, []string{"postgres", "minimal"}, func(c *capture) {
		const createGone = "CREATE TABLE gone(id int PRIMARY KEY)"
		c.joinPipeline()
		c.set(contract.GapModeKey, contract.GapCompare)
		c.change("CREATE TABLE t(id int PRIMARY KEY)", createGone, "INSERT INTO t VALUES (1), (2)")
		clear(c.ended)

		// The confirmation was for the data before the loss.
		c.signal("pause-snapshot", nil)
		c.order(order(0, "t", "", connectors.RemoveAll))
		c.until("reload", func() bool { return c.tables["t"].reload != "" })
		c.loseLog("DELETE FROM t", "DROP TABLE gone")
		c.wantEnds("t:a=few t:b=few")
		c.wantOrder(0)
		c.wantGap(true)
		c.wantMissing(true)
		c.exec("TRUNCATE t")
		c.wantEnds("t:a=all t:b=all")
		c.signal(contract.CloseGapSignal, contract.CloseGap{ID: c.answer.Gap, All: true})
		c.wantEnds("t:a=few t:b=few")
		c.stop()
		c.exec("DROP TABLE IF EXISTS gone")
		c.wantEnds("")
		c.wantGap(false)
		c.wantMissing(true)
		c.exec(createGone)
		c.wantEnds("gone:a=few gone:b=few")
		c.wantMissing(false)

		// Without a comparison, a new snapshot follows.
		c.loseLog("DROP TABLE gone")
		c.set(contract.GapModeKey, "reload")
		c.until("reload", func() bool { return c.tables["t"].reload != "" })
		c.stop()
		c.wantEnds("t:a=few t:b=few")
		c.wantOrder(0)
		c.wantMissing(true)
		c.stop()
		c.set("table.exclude.list", ".*[.]gone", connectors.ReloadRequestsKey, `[{"id":1}]`)
		c.wantEnds("t:a=all t:b=all")
		c.wantMissing(false)

		// Only a user's order for all sinks stands for the drop.
		c.stop()
		delete(c.config, "table.exclude.list")
		c.order(order(1, "gone", "", connectors.RemoveFew), order(2, "gone", "a", connectors.RemoveAll))
		c.sync()
		c.wantMissing(true)
		c.order(order(3, "gone", "", connectors.RemoveAll))
		c.equal()
	})
}

func TestCrashLimitsReloadOfUnloggedTable(t *testing.T) {
	t.Parallel()
	c, user := newCapture(t), strings.ReplaceAll(testkit.UniqueName("u"), "-", "_")
	c.set("name", user, "database.user", user, "database.password", "secret")
	c.usePostgres(testkit.PostgresInstance(t), user)
	defer c.stop()
	c.joinPipeline()
	c.exec("CREATE UNLOGGED TABLE u(id int PRIMARY KEY)", "INSERT INTO u VALUES (1), (2)")
	c.wantEnds("u:a=all u:b=all")
	c.exec("DELETE FROM u WHERE id=1")
	c.wantEnds("u:a=all u:b=all")

	backend, err := strconv.Atoi(c.query("SELECT pg_backend_pid() AS pid")[1]["pid"])
	c.check(err)
	c.check(syscall.Kill(backend, syscall.SIGKILL))
	testkit.Eventually(t, time.Minute, "the recovery", func() error {
		return c.db.QueryRow("SELECT 1 WHERE NOT EXISTS (SELECT FROM u)").Scan(new(int))
	})
	c.wantEnds("u:a=few u:b=few")
	if c.begun.Limited == "" {
		t.Error("the reload has begun without its limit")
	}
}

func TestReplacedMongoDBOpensGap(t *testing.T) {
	t.Parallel()
	server, other := testkit.MongoDB(t), testkit.MongoInstance(t)
	for _, sign := range []string{"history", "collections", "uuid", "first load"} {
		t.Run(sign, func(t *testing.T) {
			t.Parallel()
			c, db := newCapture(t), server.Database(t)
			defer c.stop()
			c.joinPipeline()
			c.useMongoDB(server, db)
			c.insertDocuments(db.Collection("t"), 20)
			c.insertDocuments(db.Collection("gone"), 1)
			if sign == "first load" {
				c.untilRowsOf(c.replica, "t")
			} else {
				c.sync()
			}
			if sign == "history" {
				c.insertDocuments(db.Collection("t"), 1)
				c.sync()
			}
			c.stop()
			clear(c.ended)

			// A cluster time is a second and a counter. Within one second, the other server could give its insert
			// the time of the last change. The source then notices the lost token only at a later change.
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
			db = other.Client(t).Database(db.Name())
			c.useMongoDB(other, db)
			c.insertDocuments(db.Collection("t"), 1)
			if sign == "uuid" {
				c.insertDocuments(db.Collection("gone"), 1)
			}
			if sign == "first load" {
				c.wantEnds("t:a=few t:b=few")
				return
			}
			c.wantEnds("")
			c.stop()
			c.wantEnds("")
			c.wantGap(true)
			c.wantMissing(sign != "uuid")
			c.signal(contract.CloseGapSignal, contract.CloseGap{ID: c.answer.Gap, Reload: []string{db.Name() + ".t"}})
			c.wantEnds("t:a=few t:b=few")
			if sign != "uuid" {
				c.insertDocuments(db.Collection("gone"), 1)
				c.wantEnds("gone:a=few gone:b=few")
			}
			c.wantGap(false)
			c.wantMissing(false)
		})
	}
}
