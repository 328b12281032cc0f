package systest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func (d tablesOf) awaitIDs(t *testing.T, table string, want ...string) {
	t.Helper()
	testkit.Eventually(t, 45*time.Second, "the rows of "+table, func() error {
		got, err := d.texts("SELECT id FROM " + table + " ORDER BY id")
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("got %v, want %v", got, want)
		}
		return err
	})
}

// With default settings, single connectors follow a truncation, or stop where that could remove
// other rows.
func TestConnectorsFollowTruncations(t *testing.T) {
	t.Parallel()
	for name, tables := range map[string]func(*testing.T, string) tablesOf{
		"MariaDB": mariaTables, "PostgreSQL": postgresTables,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, prefix := t.Context(), testkit.UniqueName("cut")
			from := tables(t, prefix)
			for _, table := range []string{"t", "wide"} {
				from.run(t, "CREATE TABLE "+table+" (id int PRIMARY KEY, v varchar(20))", insertRange(table, 1, 2))
			}
			_, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
			topic := prefix + "." + from.name + "."
			create(ctx, t, cluster, prefix, plus(from.source, "topic.creation.default.partitions", "1",
				"topic.creation.default.replication.factor", "1", "topic.creation.groups", "wide",
				"topic.creation.wide.include", topic+"wide", "topic.creation.wide.partitions", "3"))
			copies := map[string]tablesOf{}
			for sink, config := range map[string][]string{
				"mirror":  {"topics", topic + "t"},
				"archive": {"topics", topic + "t", "delete.enabled", "false"},
				"merged":  {"topics.regex", topic + "t", "table.merge.enabled", "true"},
				"wide":    {"topics", topic + "wide", "table.name.format", "t"},
			} {
				copies[sink] = mariaTables(t, "")
				create(ctx, t, cluster, sink, plus(map[string]string{
					"connector.class": "sql", "connection.url": copies[sink].url,
				}, config...))
				copies[sink].awaitIDs(t, "t", "1", "2")
			}
			from.run(t, "TRUNCATE TABLE t", insertRange("t", 3, 3), "TRUNCATE TABLE wide")
			copies["mirror"].awaitIDs(t, "t", "3")
			copies["archive"].awaitIDs(t, "t", "1", "2", "3")
			statusSays(t, cluster, "merged", "may also have the rows of other tables", true)
			statusSays(t, cluster, "wide", "do not say which rows came later", true)
			copies["merged"].awaitIDs(t, "t", "1", "2")
			copies["wide"].awaitIDs(t, "t", "1", "2")
		})
	}
}

// The source stops before a cascade that it cannot tell. The advice in its error makes the copy
// follow.
func TestConnectorStopsAtCascade(t *testing.T) {
	t.Parallel()
	ctx, prefix := t.Context(), testkit.UniqueName("fk")
	from, to := mariaTables(t, prefix), mariaTables(t, "")
	from.run(t, "CREATE TABLE a (id int PRIMARY KEY, v varchar(20))", insertRange("a", 1, 2),
		"CREATE TABLE b (id int PRIMARY KEY, a int, FOREIGN KEY (a) REFERENCES a (id) ON DELETE CASCADE)",
		"INSERT INTO b VALUES (1, 1), (2, 2)")
	_, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	create(ctx, t, cluster, prefix, from.source)
	create(ctx, t, cluster, "copy", map[string]string{
		"connector.class": "sql", "topics.regex": prefix + `\..*`, "connection.url": to.url,
	})
	to.awaitIDs(t, "b", "1", "2")
	from.run(t, "UPDATE a SET v = 'new'", insertRange("a", 3, 3))
	to.awaitIDs(t, "a", "1", "2", "3")

	from.run(t, "DELETE FROM a WHERE id = 1")
	statusSays(t, cluster, prefix, "may have cascaded to "+from.name+".b", true)
	to.awaitIDs(t, "a", "1", "2", "3")
	create(ctx, t, cluster, prefix, plus(from.source, "table.events.enabled", "true"))
	to.awaitIDs(t, "a", "2", "3")
	to.awaitIDs(t, "b", "2")
}

// The source stops at a dropped partition. The advice in its error makes the copy follow.
func TestConnectorStopsAtLostPartition(t *testing.T) {
	t.Parallel()
	const parted = "CREATE TABLE t (id int PRIMARY KEY, v varchar(20)) PARTITION BY RANGE (id)"
	for name, c := range map[string]struct {
		tables       func(*testing.T, string) tablesOf
		config       []string
		create, drop string
	}{
		"MariaDB": {
			tables: mariaTables, drop: "ALTER TABLE t DROP PARTITION p0",
			create: parted + " (PARTITION p0 VALUES LESS THAN (2), PARTITION p1 VALUES LESS THAN (9))",
		},
		"PostgreSQL": {
			tables: postgresTables, config: []string{"publish.via.partition.root", "true"}, drop: "DROP TABLE p0",
			create: parted + "; CREATE TABLE p0 PARTITION OF t FOR VALUES FROM (0) TO (2); " +
				"CREATE TABLE p1 PARTITION OF t DEFAULT",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, prefix := t.Context(), testkit.UniqueName("part")
			from, to := c.tables(t, prefix), mariaTables(t, "")
			from.run(t, c.create, insertRange("t", 1, 2))
			_, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
			source := plus(from.source, c.config...)
			create(ctx, t, cluster, prefix, source)
			create(ctx, t, cluster, "copy", map[string]string{
				"connector.class": "sql", "topics.regex": prefix + `\..*`, "connection.url": to.url,
			})
			to.awaitIDs(t, "t", "1", "2")
			from.run(t, c.drop)
			statusSays(t, cluster, prefix, "the log has no deletes for that", true)
			create(ctx, t, cluster, prefix, plus(source, "table.events.enabled", "true"))
			to.awaitIDs(t, "t", "2")
		})
	}
}
