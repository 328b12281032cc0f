package sink

import (
	"fmt"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// A user's partitions, sort order, property and tag survive a new key type, Clear and a new shape.
func TestTableKeepsIdentity(t *testing.T) {
	t.Parallel()
	const name = "shop.orders"
	r, ctx, ident := icetest.NewREST(t), t.Context(), table.Identifier{"shop", "orders"}
	k := open(t, r, Partitions, "bucket(2, id), shard", tables.RetypeEnabled, "true")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	convert := func(change follow.Conversion) {
		t.Helper()
		_, err := k.Convert(ctx, name, change)
		must(err)
	}
	tab := source("id int", "shard text")
	mustWrite(t, k, 0, created(tab, record.Int(1), text("a")), created(tab, record.Int(2), text("b")))
	before, err := k.cat.LoadTable(ctx, ident)
	must(err)
	order, err := table.NewSortOrder(1, []table.SortField{{
		SourceIDs: []int{1}, Transform: iceberg.IdentityTransform{}, Direction: table.SortASC, NullOrder: table.NullsFirst,
	}})
	must(err)
	_, _, err = k.cat.CommitTable(ctx, ident, nil, []table.Update{
		table.NewAddSortOrderUpdate(&order), table.NewSetDefaultSortOrderUpdate(-1),
		table.NewSetPropertiesUpdate(iceberg.Properties{"team": "sales"}),
		table.NewSetSnapshotRefUpdate("audit", before.CurrentSnapshot().SnapshotID, table.TagRef, -1, -1, -1),
	})
	must(err)

	must(k.CopyRows(ctx, name, "shop.aside", follow.Shard{}))
	tab = source("id text", "shard text")
	convert(follow.Conversion{Table: tab, Columns: []int{0}})
	must(k.CopyRows(ctx, name, "shop.aside", follow.Shard{Column: "shard", Value: "b"}))
	must(k.DropColumn(ctx, name, "shard"))
	checkRows(t, r, "shop/orders", "[[1] [2]]", "id")
	must(k.Clear(ctx, name))
	must(k.Clear(ctx, name))
	tab = source("id text")
	convert(follow.Conversion{Table: tables.History.Table(tab), Rekey: true})
	convert(follow.Conversion{Table: tab, Rekey: true})
	must(k.DropColumn(ctx, name, tables.ValidTo))
	k = open(t, r) // the table must still have its offsets, and so skip the first two
	mustWrite(t, k, 0, created(tab, text("old")), created(tab, text("older")), created(tab, text("1")))

	checkRows(t, r, "shop/orders", "[[1]]", "id")
	checkRows(t, r, "shop/aside", "[[2 VARCHAR b]]", "id", "typeof(id)", "shard")
	must(k.MoveRows(ctx, "shop.aside", name))
	mustWrite(t, k, 3, created(tab, text("2")), created(tab, text("3")))
	must(k.Fill(ctx, "shop.aside", &record.Column{Name: "shard"}, follow.Shard{}))
	checkRows(t, r, "shop/orders", "[[2] [3]]", "id")
	checkRows(t, r, "shop/aside", "[[<nil>]]", "shard")
	after, err := k.cat.LoadTable(ctx, ident)
	must(err)
	spec, id := after.Spec(), after.Schema().Field(0).ID
	got := fmt.Sprint(after.Metadata().TableUUID() == before.Metadata().TableUUID(), spec.NumFields(),
		len(spec.FieldsBySourceID(id)), after.SortOrder().Field(0).SourceID() == id, after.Properties()["team"] == "sales",
		after.SnapshotByName("audit") != nil)
	if want := "true 1 1 true true true"; got != want {
		t.Errorf("UUID, partition fields, those of the key, order, property, tag: got %s, want %s", got, want)
	}
}

// The sink converts its own tables, also those of earlier releases, and no others.
func TestDesignedTable(t *testing.T) {
	t.Parallel()
	for want, props := range map[string]iceberg.Properties{"int": nil, "string": defaults} {
		k := open(t, icetest.NewREST(t))
		createOwn(t, k, props, `{"id":1,"name":"id","type":"int","required":true}`)
		k.tc.Config[tables.RetypeEnabled] = "true"
		plans, err := k.PlanTargets(t.Context(), k.tc.Config, []connectors.SurveyedTable{{Table: source("id text")}})
		if err != nil || plans[0].Columns[0].TargetType != want {
			t.Errorf("plans: %v, %v, want type %s", plans, err, want)
		}
		_, err = k.Convert(t.Context(), "shop.orders", follow.Conversion{Table: source("id text"), Columns: []int{0}})
		if err != nil {
			t.Fatal(err)
		}
		tbl, err := k.cat.LoadTable(t.Context(), table.Identifier{"shop", "orders"})
		if err != nil || tbl.Schema().Field(0).Type.String() != want {
			t.Errorf("got %v, %v, want type %s", tbl.Schema(), err, want)
		}
	}
}
