package systest

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

func tableStatesAre(t *testing.T, c fleet.Cluster, sink string, want map[string]api.TableState) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "the tables of "+sink, func() error {
		status, err := c.Progress(t.Context(), sink)
		if err != nil {
			return err
		}
		got := map[string]api.TableState{}
		for _, task := range status.Tasks {
			for _, table := range task.Tables {
				_, name, _ := strings.Cut(table.Table, ".")
				got[name] = table.State
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("%+v", status.Tasks)
		}
		return nil
	})
}

// A stream passes a filter on its way to PostgreSQL. The target rejects a row of a table without a key, which must
// catch up exactly once after a kill. Meanwhile the other table gets a large row and a reload.
func TestStreamTopicSuspendsOneTable(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs PostgreSQL, which -short leaves out")
	}
	ctx, prefix := t.Context(), testkit.UniqueName("st")
	from, to := mariaTables(t, prefix), postgresTables(t, "")
	from.run(t, "CREATE TABLE t (id int PRIMARY KEY, v longtext)", insertRange("t", 2, 9),
		"CREATE TABLE log (id int, v text)", insertRange("log", 2, 9))
	f, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	create(ctx, t, cluster, prefix, plus(from.source, "table.events.enabled", "true", "stream.topic", "all"))
	create(ctx, t, cluster, "filter", map[string]string{ // it drops the sample rows
		"connector.class": "transform", "topics": "all", "transform.output.topic": "filtered",
		"transform.mapping":                 "value.data[0].id == '1' ? drop : {'value': value}",
		"topic.creation.default.partitions": "1", "topic.creation.default.max.message.bytes": "9000000",
	})
	create(ctx, t, cluster, "copy", map[string]string{
		"connector.class": "sql", "topics": "filtered", "connection.url": to.url, "truncate.enabled": "true",
		"keyless.enabled": "true",
	})
	healthy := map[string]api.TableState{"t": api.TableStreaming, "log": api.TableStreaming}
	tableStatesAre(t, cluster, "copy", healthy)

	to.run(t, "ALTER TABLE log ADD CONSTRAINT small CHECK (id < 20)")
	from.run(t, insertRange("log", 5, 30), "TRUNCATE TABLE t", insertRange("t", 7, 12),
		"SET STATEMENT group_concat_max_len=9000000 FOR INSERT INTO t SELECT 99, group_concat(md5(seq)) FROM seq_1_to_60000")
	suspended := map[string]api.TableState{"t": api.TableStreaming, "log": api.TableSuspended}
	tableStatesAre(t, cluster, "copy", suspended)
	f.Nodes[0].Kill()
	from.run(t, insertRange("log", 5, 30), "DELETE FROM log WHERE id=6 LIMIT 1")
	if err := errors.Join(f.Nodes[0].Start(), f.Nodes[0].WaitReady(ctx)); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the sync signal", func() error {
		return cluster.Signal(ctx, prefix, api.Signal{Type: "sync", Data: []byte(`{"token":42}`)})
	})
	statusSays(t, cluster, "copy", prefix+":{Passed:42", true)
	tableStatesAre(t, cluster, "copy", suspended)
	if ids, err := to.texts("SELECT id FROM t"); err != nil || len(ids) != 7 {
		t.Errorf("after the sync, the healthy table has the rows %v, %v", ids, err)
	}

	to.run(t, "ALTER TABLE log DROP CONSTRAINT small")
	tableStatesAre(t, cluster, "copy", healthy)
	to.becomes(t, "the table that has caught up", from.dump)
}
