package filesink

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// Each table of a stream topic has its directory. One table catches up late, and a second task writes nothing again.
func TestStreamTopic(t *testing.T) {
	p, ctx := onDisk(t), t.Context()
	maps.Copy(p.config, map[string]string{
		Format: formatCSV, Layout: "${database}/${table}", AddFields: "op,offset", "truncate.enabled": "true",
		"table.routes": `src\.(late) => routed/$1`,
	})
	tableOf := func(name string) *record.Table {
		return &record.Table{
			Database: "shop", Name: name, Key: []int{0},
			Columns: []record.Column{{Name: "id", Type: "int", Family: record.FamilyInt}},
		}
	}
	row := func(table string, partition int32, offset int64) []record.Record {
		c := &record.ChangeEvent{Table: tableOf(table), Op: record.OpCreate, After: record.Row{record.Int(7)}}
		return []record.Record{{Topic: "src." + table, Origin: "s", Partition: partition, Offset: offset, Value: c}}
	}
	for epoch := range uint64(2) {
		k := &task{}
		tc := connectors.TaskContext{Epoch: epoch + 1, Config: p.config, Logger: slog.New(slog.DiscardHandler)}
		if err := k.Open(ctx, tc); err != nil {
			t.Fatal(err)
		}
		_, err := k.FollowTable(ctx, connectors.TableEvent{Kind: connectors.TableReloadBegun}, &row("订单", 0, 0)[0])
		err = errors.Join(err, k.Put(ctx, row("订单", 0, 2)), k.Put(ctx, row("late", connectors.CatchUpPartitions, 1)))
		k.Finish()
		if err := errors.Join(err, k.Flush(ctx), k.Close()); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for name, content := range p.files(t) {
		got = append(got, name+" "+string(content))
	}
	slices.Sort(got)
	if diff := cmp.Diff([]string{
		"routed/late/s+0+00000000000000000001.csv __op,__offset,id\nc,1,7\n",
		"shop/订单/s+0+00000000000000000000.csv __op,__offset,id\nb,0,\n",
		"shop/订单/s+0+00000000000000000002.csv __op,__offset,id\nc,2,7\n",
	}, got); diff != "" {
		t.Error(diff)
	}
	plans, err := (&task{}).PlanTargets(ctx, p.config, []connectors.SurveyedTable{
		{Table: tableOf("late"), Topic: "src.late"}, {Table: tableOf("订单")},
	})
	if err != nil || plans[0].Name != "routed/late" || plans[1].Name != "shop/订单" {
		t.Errorf("plans: %v, %v", plans, err)
	}
}
