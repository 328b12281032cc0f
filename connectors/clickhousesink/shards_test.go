package clickhousesink

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// Without drop.enabled, the rows of a dropped shard stay, but not those under the old name of a renamed shard.
func TestRenamedShard(t *testing.T) {
	db := testkit.ClickHouseServer(t).Database(t)
	sink := kitchen{config: configOf(db, db.Addr)}.sink(t, connectors.TaskContext{}, "schema.evolution", "evolve",
		"shard.column", "shard", "table.merge.enabled", "true", "truncate.enabled", "true", "table.name.format", "merged")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	column := record.ParseCanalType("varchar(9)")
	column.Name = "shard"
	r := record.Record{Origin: "stream"}
	follow := func(kind connectors.TableEventKind, cause string) {
		r.Offset++
		_, err := sink.FollowTable(t.Context(), connectors.TableEvent{
			Kind: kind, Cause: cause, Name: "d." + r.Topic, Origin: r.Topic, Partitions: 1, Stream: true,
			Definition: &connectors.TableDefinition{ID: r.Topic},
		}, &r)
		must(err)
		r.Offset++
	}
	load := func(name string) {
		r.Topic, r.Value = name, &record.ChangeEvent{
			Table: &record.Table{Database: "d", Name: name, Columns: []record.Column{column}, Key: []int{0}},
			Op:    record.OpCreate, After: record.Row{record.Text([]byte(name))},
		}
		follow(connectors.TableDescribed, "")
		must(sink.Put(t.Context(), []record.Record{r}))
		must(sink.Flush(t.Context()))
		r.Value = nil
	}
	load("dropped")
	follow(connectors.TableDropped, "")
	load("old")
	follow(connectors.TableDropped, "was renamed to d.new")
	load("new")
	got := db.Query(t, "SELECT shard FROM merged FINAL WHERE NOT _deleted ORDER BY shard")
	if !slices.Equal(got, []string{"dropped", "new"}) {
		t.Errorf("the table has the shards %v", got)
	}
}
