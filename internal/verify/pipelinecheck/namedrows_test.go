package pipelinecheck

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// A wrong key would make the sink delete another row.
func TestKeysOfRepairsMustFitTheSource(t *testing.T) {
	rows := namedRows{name: "shop.orders", topic: "eu.shop.orders", shard: "shard", key: &record.Table{
		Columns: []record.Column{{Name: "id", Family: record.FamilyInt}, {Name: "shard", Family: record.FamilyText}},
	}}
	key, err := rows.parseKey(map[string]string{"id": "7", "shard": "another"})
	if err != nil || len(key) != 2 || key[0].Int() != 7 || string(key[1].B) != "eu.shop.orders" {
		t.Errorf("got %v, %v", key, err)
	}
	for _, texts := range []map[string]string{{"id": "seven"}, {"id": "7.5"}, {"other": "7"}} {
		if key, err := rows.parseKey(texts); err == nil {
			t.Errorf("%v became the key %v", texts, key)
		}
	}
}

func TestOnlyExtraRowsOfCreatedTablesAreRemovedByKey(t *testing.T) {
	target := &pairing.End{}
	r := result{Table: "shop.orders", pair: &pair{Pair: &pairing.Pair{To: target}}, named: []namedRows{
		{name: "shop.orders", report: &verify.Report{Extra: 1}},
		{name: "shop.lines", report: &verify.Report{Extra: 2}},
		{name: "shop.totals", report: &verify.Report{Changed: 3}},
	}}
	var names []string
	for _, rows := range r.createdExtra() {
		names = append(names, rows.name)
	}
	if !slices.Equal(names, []string{"shop.lines"}) || !canRepair(r.pair, r) {
		t.Errorf("a repair removes rows of %q", names)
	}

	target.Copies.Current = []contract.Filter{{Column: "_millrace_deleted", Value: new("false")}}
	if canRepair(r.pair, r) {
		t.Error("a repair would remove the past rows that the target's shape keeps")
	}
}
