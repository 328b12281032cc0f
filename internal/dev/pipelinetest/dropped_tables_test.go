package pipelinetest

import (
	"fmt"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A drop empties a receiver's table, and asks nobody. A rename or a swap leaves the rows alone.
func TestDropsReachReceivers(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "all tables", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			var source *database
			var params string
			if kind == "all tables" {
				source = postgresDatabase(t, "REPLICATION SUPERUSER")
				params = "?publication.autocreate.mode=disabled&publication.name=pub"
			} else {
				source = sourceServer(t, kind)(t)
			}
			r := tableRun{node: startNode(t), source: source, tg: newTarget(t, "postgres", source)}
			create := func(table string, n int) {
				r.write("CREATE TABLE "+table+" (n int PRIMARY KEY)",
					fmt.Sprintf("INSERT INTO %s VALUES (%d)", table, n))
			}
			for table := range strings.FieldsSeq("gone later again renamed swapped staged live fresh a b") {
				create(table, 1)
			}
			if kind == "all tables" {
				r.write("CREATE PUBLICATION pub FOR ALL TABLES")
			}
			events, url := httpInbox(t)
			r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], steps: [{mapping: 'row.n > 0'}],
				targets: [{name: copy, url: %q}, {name: http, url: %q}]}`, source.url()+params, r.tg.url, url))
			r.wait("copy")
			r.write("DROP TABLE later")
			r.wait("copy")
			create("later", 2)
			r.write("DROP TABLE again")
			create("again", 2)
			if kind != "all tables" {
				r.write("CREATE TABLE keyless (n int)", "INSERT INTO keyless VALUES (1)")
				r.wait("copy")
				r.write("DROP TABLE keyless", "CREATE TABLE keyless (n int)", "INSERT INTO keyless VALUES (2)")
				r.wait("copy")
				requireChanges(t, "the table without a key", receivedChanges(t, events, "keyless", "n"),
					"INSERT 1", "TRUNCATE", "INSERT 2")
			}
			r.write("ALTER TABLE renamed RENAME TO other")
			r.wait("copy")
			r.write("ALTER TABLE other RENAME TO renamed")
			r.wait("copy")
			// The receiver's table has other rows than the source's now.
			acceptSwap := func(table string) {
				if source.isPostgres() {
					table = "public." + table
				} else {
					table = source.name + "." + table
				}
				r.awaitStatus("copy", "missed accept copy "+table)
				r.command("missed", "accept", "copy", table)
				r.wait("copy")
			}
			r.write("DROP TABLE live", "ALTER TABLE fresh RENAME TO live")
			acceptSwap("live")
			if source.isPostgres() {
				r.write("ALTER TABLE a RENAME TO a_old; ALTER TABLE b RENAME TO a")
			} else {
				r.write("RENAME TABLE a TO a_old, b TO a")
			}
			acceptSwap("a")
			r.Kill() // the next task knows the table only from its notes
			r.write("DROP TABLE gone",
				"ALTER TABLE swapped RENAME TO old", "ALTER TABLE staged RENAME TO swapped", "DROP TABLE old",
				"ALTER TABLE renamed RENAME TO other", "INSERT INTO other VALUES (2)",
				"ALTER TABLE other RENAME TO renamed", "INSERT INTO renamed VALUES (3)")
			r.start()
			acceptSwap("swapped")
			for table, want := range map[string][]string{
				"gone": {"TRUNCATE"}, "later": {"TRUNCATE", "INSERT 2"}, "again": {"TRUNCATE", "INSERT 2"},
				"renamed": {"INSERT 3"}, "other": {"INSERT 2"}, "swapped": nil, "staged": nil,
			} {
				requireChanges(t, "table "+table, receivedChanges(t, events, table, "n"), want...)
			}
			awaitRows(t, r.tg.sql, "SELECT n FROM later", "2")
			awaitRows(t, r.tg.sql, "SELECT n FROM again", "2")
			awaitRows(t, r.tg.sql, "SELECT n FROM renamed ORDER BY n", "1", "2", "3")
		})
	}
	t.Run("mongodb", func(t *testing.T) {
		t.Parallel()
		server := testkit.MongoDB(t)
		db, r := server.Database(t), tableRun{node: startNode(t)}
		insert := func(id int) {
			_, err := db.Collection("t").InsertOne(t.Context(), bson.M{"_id": id})
			check(t, err)
		}
		insert(1)
		events, url := httpInbox(t)
		r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [{url: %q}]}`,
			mongoURL(t, server, db), url))
		r.wait("copy")
		check(t, db.Collection("t").Drop(t.Context()))
		insert(2)
		r.wait("copy")
		requireChanges(t, "the endpoint", receivedChanges(t, events, "t", "_id"), "TRUNCATE", "INSERT 2")

		r.Kill() // the document is gone before the source looks it up
		_, err := db.Collection("t").UpdateByID(t.Context(), 2, bson.M{"$set": bson.M{"state": "paid"}})
		check(t, err)
		_, err = db.Collection("t").DeleteOne(t.Context(), bson.M{"_id": 2})
		check(t, err)
		r.start()
		r.wait("copy")
		requireChanges(t, "the endpoint", receivedChanges(t, events, "t", "_id"),
			"TRUNCATE", "INSERT 2", "UPDATE 2", "DELETE 2")
		requireChanges(t, "the endpoint", receivedChanges(t, events, "t", "doc")[2:3], "UPDATE without doc")
		r.requireNothingMissed()
	})
}

// Work on partitions that loses no row must not need a person. A target that takes no truncations
// keeps the rows of a dropped partition anyway.
func TestPartitionsAskOnlyAfterALoss(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := tableRun{node: startNode(t), source: postgresDatabase(t, "REPLICATION")}
	r.write("CREATE TABLE t (n int PRIMARY KEY) PARTITION BY LIST (n)")
	for n := range 4 {
		r.write(fmt.Sprintf("CREATE TABLE t%d PARTITION OF t FOR VALUES IN (%[1]d)", n))
	}
	r.write("INSERT INTO t VALUES (0)")
	_, url := httpInbox(t)
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], tables: [t], targets: [{name: mirror, url: "%s/a"},
		{name: archive, url: "%[2]s/b", truncations: omit}]}`, r.source.url(), url))
	r.wait("copy")
	r.write("INSERT INTO t VALUES (1)")
	r.wait("copy")
	r.write("VACUUM FULL t0", "CLUSTER t1 USING t1_pkey", "DROP TABLE t2", "ALTER TABLE t DETACH PARTITION t3")
	r.wait("copy")
	r.requireNothingMissed()

	r.write("DROP TABLE t1")
	r.awaitStatus("copy", "copy: degraded", "--target mirror", "archive: Before")
	r.command("missed", "accept", "copy", "--target", "mirror")
	r.wait("copy")
	r.write("INSERT INTO t3 VALUES (3)", "ALTER TABLE t ATTACH PARTITION t3 FOR VALUES IN (3)")
	r.awaitStatus("copy", "copy: degraded", "--target mirror", "--target archive")
}
