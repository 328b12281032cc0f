package cdc_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// noteNames adds an event's table names to c.names.
func (c *capture) noteNames(e *connectors.TableEvent, headers []record.Header) {
	if e.Appeared {
		c.names = append(c.names, e.Table.Name+" appeared")
		if known := c.tables[e.Table.Name]; known != nil && known.table.Database == e.Table.Database {
			c.t.Errorf("table %s appears after its first event", e.Table.Name)
		}
	}
	for _, h := range headers {
		var f cdc.Former
		c.check(json.Unmarshal(h.Value, &f))
		text := e.Table.Name + " was " + f.Name
		if len(f.Columns) > 0 {
			text += strings.TrimPrefix(fmt.Sprint(f.Columns), "map")
		}
		if f.Uncertain {
			text += "?"
		}
		c.names = append(c.names, text)
	}
}

// wantNames checks the notes of noteNames since the last call, in any order.
func (c *capture) wantNames(want ...string) {
	c.t.Helper()
	slices.Sort(c.names)
	if slices.Sort(want); !slices.Equal(c.names, want) {
		c.t.Errorf("the events say %q, want %q", c.names, want)
	}
	c.names = nil
}

// forgetFirstNames leaves the stored data of a release that had no first list of tables.
func (c *capture) forgetFirstNames() {
	c.stop()
	count := len(c.stored)
	maps.DeleteFunc(c.stored, func(partition string, _ []byte) bool {
		return partition == "map[note:first.tables]" || partition == "map[note:mongodb.names]"
	})
	if len(c.stored) == count {
		c.t.Fatal("the source has stored no first list")
	}
}

func TestTablesAppear(t *testing.T) {
	on(t, allServers, func(c *capture) {
		create := func(name string) {
			c.exec("CREATE TABLE "+name+"(id int PRIMARY KEY)", "INSERT INTO "+name+" VALUES (1)")
		}
		create("first")
		create("_hidden")
		c.set("table.exclude.list", `.*\._hidden`)
		c.equal()
		c.wantNames()

		create("made")
		c.change("ALTER TABLE first ADD a int")
		c.change("ALTER TABLE first RENAME TO renamed")
		c.wantNames("made appeared", "renamed appeared", "renamed was first")

		c.stop()
		create("first")
		create("unseen")
		c.equal()
		c.wantNames("unseen appeared")

		c.forgetFirstNames()
		create("upgraded")
		c.change("ALTER TABLE made ADD a int")
		c.wantNames("upgraded appeared")

		if c.postgres {
			c.change("CREATE TABLE whole(id int PRIMARY KEY) PARTITION BY RANGE (id)",
				"CREATE TABLE part PARTITION OF whole DEFAULT", "INSERT INTO whole VALUES (1)",
				"ALTER TABLE whole DETACH PARTITION part")
			c.wantNames("whole appeared", "part appeared")
		}

		c.stop()
		c.set("table.exclude.list", "")
		c.sync()
		c.wantNames("_hidden appeared")
	})
}

func TestNameLosesColumns(t *testing.T) {
	on(t, allServers, func(c *capture) {
		c.change("CREATE TABLE t(id int PRIMARY KEY, a int)", "INSERT INTO t VALUES (1, 1)")
		c.change("ALTER TABLE t RENAME COLUMN a TO b")
		c.wantNames("t was t[b:[a]]")

		c.change("DROP TABLE t")
		c.stop()
		c.change("CREATE TABLE t(id int PRIMARY KEY, c int)", "INSERT INTO t VALUES (1, 1)")
		c.wantNames("t was t[c:[b]]?")

		c.change("DROP TABLE t", "CREATE TABLE t(id int PRIMARY KEY, c int, d int)")
		c.wantNames()

		c.change("CREATE TABLE u(id int PRIMARY KEY, c int, e int)")
		c.change("DROP TABLE t", "ALTER TABLE u RENAME TO t")
		c.wantNames("u appeared", "t was u[e:[d]]?")

		c.change("ALTER TABLE t DROP e, ADD f int")
		if c.postgres {
			c.wantNames("t was t[f:[e]]?")
			return
		}
		c.wantNames()
		c.change("CREATE TABLE _t_gho LIKE t", "ALTER TABLE _t_gho RENAME COLUMN f TO g",
			"RENAME TABLE t TO _t_del, _t_gho TO t", "INSERT INTO t VALUES (2, 2, 2)", "DROP TABLE _t_del")
		c.wantNames("t was t[g:[f]]?")
	})
}

func TestCollectionsAppear(t *testing.T) {
	t.Parallel()
	server, ctx, c := testkit.MongoDB(t), t.Context(), newCapture(t)
	db := server.Database(t)
	defer c.stop()
	c.set("connector.class", "mongodb", "mongodb.connection.string", server.URL, "capture.scope", "database",
		"capture.target", db.Name(), "cursor.max.await.time.ms", "20")
	insert := func(name string) {
		_, err := db.Collection(name).InsertOne(ctx, bson.M{})
		c.check(err)
	}
	rename := func(from, to string) {
		c.check(db.Client().Database("admin").RunCommand(ctx, bson.D{
			{Key: "renameCollection", Value: db.Name() + "." + from},
			{Key: "to", Value: db.Name() + "." + to},
			{Key: "dropTarget", Value: true},
		}).Err())
		insert(to)
	}
	insert("first")
	c.equalDocuments(db)
	c.wantNames()

	insert("made")
	rename("first", "renamed")
	c.equalDocuments(db)
	c.wantNames("made appeared", "renamed appeared", "renamed was first")

	c.stop()
	insert("first")
	c.check(db.CreateCollection(ctx, "unseen"))
	rename("renamed", "made")
	c.equalDocuments(db)
	c.wantNames("unseen appeared", "made was renamed")

	c.forgetFirstNames()
	insert("upgraded")
	c.equalDocuments(db)
	c.wantNames("upgraded appeared")
}

// The task gets a request for all tables before its binlog shows the tool's statements.
func TestReloadDuringOnlineSchemaChange(t *testing.T) {
	on(t, allServers[1:], func(c *capture) {
		c.set("table.exclude.list", `.*\._excluded`)
		c.change("CREATE TABLE t(id int PRIMARY KEY)", "INSERT INTO t VALUES (1)",
			"CREATE TABLE _excluded LIKE t", "CREATE TABLE _t_20270104120000_del LIKE t")
		c.stop()
		for _, name := range []string{"_t_gho", "_t_ghc", "_t_ghk", "__t_new", "__excluded_new"} {
			c.exec("CREATE TABLE "+name+" LIKE t", "INSERT INTO "+name+" VALUES (1)")
		}
		c.set(connectors.ReloadRequestsKey, `[{"id":1}]`)
		c.equal()
		c.change("RENAME TABLE t TO _t_del, _t_gho TO t", "INSERT INTO t VALUES (2)")
		c.wantNames()
	})
}
