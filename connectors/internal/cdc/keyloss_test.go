package cdc_test

import (
	"database/sql"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

const (
	keyedTable = "CREATE TABLE t(id int PRIMARY KEY, v int)"
	keyedRows  = "INSERT INTO t VALUES (1,1),(2,2),(3,3)"
	// keySwap replaces the key within one transaction.
	keySwap = "DO $$ BEGIN ALTER TABLE t DROP CONSTRAINT t_pkey; UPDATE t SET v=v+10; DELETE FROM t WHERE v=11; " +
		"ALTER TABLE t ADD PRIMARY KEY (v); END $$"
)

func (c *capture) survey() *connectors.Survey {
	survey, err := c.newTask().(connectors.Surveyor).Survey(c.t.Context(), c.config)
	c.check(err)
	return survey
}

func (c *capture) wantNotes(part string) {
	c.t.Helper()
	if notes := fmt.Sprint(c.survey().Notes); !strings.Contains(notes, part) {
		c.t.Errorf("the notes lack %q: %s", part, notes)
	}
}

func (c *capture) asSuperuser(statements string) {
	db, err := sql.Open("pgx", testkit.PostgreSQL(c.t).WithDatabase(c.config["database.dbname"]))
	c.check(err)
	defer db.Close()
	_, err = db.Exec(statements)
	c.check(err)
}

func TestKeyLossWithoutGuard(t *testing.T) {
	on(t, allServers[:1], func(c *capture) {
		c.set("publication.guard.enabled", "true", "max.batch.size", "1")
		c.change(keyedTable, keyedRows)
		c.wantNotes("REPLICA IDENTITY FULL")
		c.change("ALTER TABLE t REPLICA IDENTITY FULL", keySwap)
		// Nobody takes the task's batches, as during a pause.
		c.exec("INSERT INTO t SELECT 0, generate_series(100, 200)",
			"ALTER TABLE t DROP CONSTRAINT t_pkey, REPLICA IDENTITY DEFAULT")
		testkit.Eventually(c.t, time.Minute, "a successful delete", func() error {
			_, err := c.db.Exec("DELETE FROM t WHERE id=0")
			return err
		})
		c.equal()
	})
}

func TestKeyLossWithGuardOfGuide(t *testing.T) {
	on(t, allServers[:1], func(c *capture) {
		guide, err := os.ReadFile("../../../docs/guides/whole-databases.md")
		c.check(err)
		c.asSuperuser(regexp.MustCompile("CREATE SCHEMA millrace_guard[^`]*").FindString(string(guide)))
		c.wantNotes("[]")
		c.losesKeys()
	})
}

func TestKeyLossAsSuperuser(t *testing.T) {
	on(t, allServers[:1], func(c *capture) {
		server := testkit.PostgreSQL(c.t)
		c.set("database.user", server.User, "database.password", server.Password)
		c.wantNotes("REPLICA IDENTITY FULL")
		c.set("publication.guard.enabled", "true")
		c.wantNotes("creates the event trigger")
		c.losesKeys()
		c.stop()
		c.check(c.newTask().(connectors.Cleaner).Clean(c.t.Context(), c.config))
		c.asSuperuser("CREATE SCHEMA millrace_guard") // fails unless Clean has dropped it
	})
}

// losesKeys removes replica identities in each way, and writes at once.
func (c *capture) losesKeys() {
	c.change(keyedTable, keyedRows, "CREATE TABLE p(id int PRIMARY KEY) PARTITION BY LIST (id)",
		"CREATE TABLE _p PARTITION OF p DEFAULT", "INSERT INTO p VALUES (1)", "CREATE TABLE 索引(id int NOT NULL)",
		"CREATE UNIQUE INDEX i ON 索引(id)", "ALTER TABLE 索引 REPLICA IDENTITY USING INDEX i", "INSERT INTO 索引 VALUES (1)",
		"CREATE TABLE other(id int)", "CREATE PUBLICATION other FOR TABLE other")
	c.streams("p", keySwap)
	c.streams("t", "UPDATE t SET id=7")
	c.stop()
	c.change(keySwap, "ALTER TABLE _p REPLICA IDENTITY NOTHING", "UPDATE p SET id=2", "DROP INDEX i", "DELETE FROM 索引")
	c.exec("ALTER PUBLICATION other DROP TABLE other") // fails if the guard has changed a foreign publication
}
