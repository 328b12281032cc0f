package pairing

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
)

var orders = []connectors.SurveyedTable{{Topic: "eu.shop.orders", Table: &record.Table{
	Catalog: "eu", Database: "shop", Name: "orders", Key: []int{1, 0},
	Columns: []record.Column{{Name: "id"}, {Name: "region"}, {Name: "note"}},
}}}

func databaseEnd() *End {
	return &End{Tables: &connectors.Tables{}, DB: &contract.Database{Schema: "public"}, resolved: map[string]string{}}
}

func pairOf(t *testing.T, from, to *End) *Pair {
	t.Helper()
	pairs, err := Pairs(t.Context(), from, to, orders)
	if err != nil {
		t.Fatal(err)
	}
	return pairs[0]
}

// Without its filters, a repair would delete the rows of other shards, and the past of a history.
func TestCopyKeepsItsFilters(t *testing.T) {
	from, to := databaseEnd(), databaseEnd()
	to.Copies = contract.SharedLayout(map[string]string{"shard.column": "origin", "table.shape": "history"})
	if _, err := Pairs(t.Context(), from, to, orders); err == nil {
		t.Error("a URL was paired with merged shards")
	}
	from.Plugin = &connectors.Plugin{}
	for name, want := range map[string]string{"": "public.orders", "all": "public.all", "old.all": "old.all"} {
		p := pairOf(t, from, to)
		if name != "" {
			p.UseCopy(name)
		}
		c := p.Copy
		if c.Schema+"."+c.Table != want || len(c.Filters) != 2 || *c.Filters[0].Value != orders[0].Topic {
			t.Errorf("%q: the copy is %s, with the filters %+v", name, c, c.Filters)
		}
	}
}

func TestKeyAndSkippedColumns(t *testing.T) {
	key, note := []string{"region", "id"}, []string{"note"}
	mask := func(p *Pair) { p.From.Tables.Captures = func(_, _, column string) bool { return column != "note" } }
	isID := func(_, _, column string) bool { return column == "id" }
	for name, c := range map[string]struct {
		change       func(*Pair)
		key, skipped []string
	}{
		"plain":            {func(*Pair) {}, key, nil},
		"added key column": {func(p *Pair) { p.From.Source.Added = key[:1] }, key[1:], nil},
		"omitted key":      {func(p *Pair) { p.To.Copies.Omits = isID }, nil, key[1:]},
		"only the key":     {func(p *Pair) { p.To.Copies.Stores = func(_, _ string) bool { return false } }, key, note},
		"masked":           {mask, key, note},
		"through steps":    {func(p *Pair) { mask(p); *p = *p.Through(&verify.Derived{Key: note}) }, note, nil},
	} {
		p := pairOf(t, databaseEnd(), databaseEnd())
		c.change(p)
		o := p.Options(verify.Options{})
		skipped := slices.DeleteFunc(slices.Concat(key, note), func(column string) bool { return !o.Skip(column) })
		if !slices.Equal(o.Key, c.key) || !slices.Equal(skipped, c.skipped) {
			t.Errorf("%s: the key is %v, and %v are skipped", name, o.Key, skipped)
		}
	}
}

func TestRowsThatDifferOnPurpose(t *testing.T) {
	type kept struct{ missing, extra, changed bool }
	truncations := func(stream string) func(*Pair) {
		return func(p *Pair) { p.To.Copies.KeepsTruncated, p.From.resolved[connectors.StreamTopicKey] = true, stream }
	}
	for name, c := range map[string]struct {
		change func(*Pair)
		want   kept
	}{
		"sink keeps deleted":   {func(p *Pair) { p.To.Copies.KeepsDeleted = true }, kept{extra: true}},
		"sink only updates":    {func(p *Pair) { p.To.Copies.SkipsInserts = true }, kept{missing: true}},
		"source skips deletes": {func(p *Pair) { p.From.Source.SkipsDeletes = true }, kept{extra: true}},
		"source skips updates": {func(p *Pair) { p.From.Source.SkipsUpdates = true }, kept{changed: true}},
		"step drops deletes":   {func(p *Pair) { p.Source.Derived = &verify.Derived{DropsDeletes: true} }, kept{extra: true}},
		"ignored truncation":   {truncations("stream"), kept{extra: true}},
		"refused truncation":   {truncations(""), kept{}},
	} {
		p := pairOf(t, databaseEnd(), databaseEnd())
		c.change(p)
		o := p.Options(verify.Options{})
		if got := (kept{o.KeepMissing, o.KeepExtra, o.KeepChanged}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestEachTableGetsTheCopyThatItsSinkNames(t *testing.T) {
	tables := append(slices.Clone(orders), connectors.SurveyedTable{
		Topic: "eu.archive.orders", Table: &record.Table{Database: "archive", Name: "orders"},
	})
	to := databaseEnd()
	to.Plugin = &connectors.Plugin{}
	to.Tables.Target = func(t *record.Table, topic string) (schema, table string) {
		if topic == "eu.archive.orders" {
			return "old", "past_" + t.Name
		}
		return "", t.Name
	}
	pairs, err := Pairs(t.Context(), databaseEnd(), to, tables)
	var got []string
	for _, p := range pairs {
		got = append(got, p.Source.Schema+"."+p.Source.Table+" "+p.Copy.Schema+"."+p.Copy.Table)
	}
	if want := []string{"shop.orders public.orders", "archive.orders old.past_orders"}; !slices.Equal(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

// The keys that another shard keeps must not hide the differences of this one.
func TestTableBesideACopyHasOnlyItsShard(t *testing.T) {
	for _, shard := range []string{"", "origin"} {
		from, to := databaseEnd(), databaseEnd()
		from.Plugin = &connectors.Plugin{}
		to.Copies = contract.SharedLayout(map[string]string{"shard.column": shard, "table.shape": "history"})
		p := pairOf(t, from, to)
		p.UseCopy("old.all")
		kept, columns := p.Beside("kept"), ""
		for _, f := range kept.Filters {
			columns += f.Column
		}
		if kept.Schema != "old" || kept.Table != "kept" || columns != shard {
			t.Errorf("shard column %q: got %s with the filters %+v", shard, kept, kept.Filters)
		}
	}
}

func TestCopyOfASingleConnectorMustHaveTheKey(t *testing.T) {
	for stream, checksKey := range map[string]bool{"": true, "stream": false} {
		p := pairOf(t, databaseEnd(), databaseEnd())
		p.From.resolved[connectors.StreamTopicKey] = stream
		if o := p.Options(verify.Options{}); o.CheckKey != checksKey {
			t.Errorf("stream topic %q: the key is checked: %t", stream, o.CheckKey)
		}
		own := []string{"note"}
		if o := p.Options(verify.Options{Key: own}); !slices.Equal(o.Key, own) || o.CheckKey || o.Multiset {
			t.Errorf("stream topic %q: a user's key gives %+v", stream, o)
		}
	}
}
