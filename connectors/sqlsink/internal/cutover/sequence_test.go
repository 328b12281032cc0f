package cutover

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestDefaultsUseOnlyCopiedSequences(t *testing.T) {
	m := sequenceMover{Databases: withinPostgres, list: sequenceList{{spellings: []string{"ids"}}}}
	const expression = "nextval('ids'::regclass)"
	if got, known := m.renameSequences(expression); known {
		t.Errorf("a missing sequence gives %s", got)
	}
	m.list[0].copy = "other.ids"
	if got, known := m.renameSequences(expression); !known || got != "nextval(E'other.ids')" {
		t.Errorf("got %s, %t", got, known)
	}
}

func TestDefaultsFindTheirSequence(t *testing.T) {
	var list sequenceList
	for _, spelling := range []string{"ids", `"Ids"`, "other.ids", `"it's"`, "`shop`.`ids`"} {
		list = append(list, &sourceSequence{name: spelling, spellings: []string{spelling}})
	}
	for expression, want := range map[string]string{
		"nextval('ids'::regclass)":                   "ids",
		`nextval('"Ids"'::regclass)`:                 `"Ids"`,
		"nextval('other.ids'::regclass)":             "other.ids",
		`nextval('"it''s"'::regclass)`:               `"it's"`,
		"nextval(('IDS'::text)::regclass)":           "ids",
		`nextval(('"other"."ids"'::text)::regclass)`: "other.ids",
		"('n-'::text || nextval('ids'::regclass))":   "ids",
		"nextval(`shop`.`ids`)":                      "`shop`.`ids`",
		"nextval('ids_2'::regclass)":                 "",
		"nextval('third.ids'::regclass)":             "",
		"currval('ids'::regclass)":                   "",
	} {
		var got string
		if s := list.usedBy(expression); s != nil {
			got = s.name
		}
		if got != want {
			t.Errorf("%s uses %q, want %q", expression, got, want)
		}
	}
}

func TestSequencesThatMove(t *testing.T) {
	orders := newCopy("orders")
	orders.Schema = "copy"
	orders.Definition.Columns = []connectors.ColumnDefinition{{Name: "n", Default: "nextval('used'::regclass)"}}
	used := []string{"used"}
	for name, c := range map[string]struct {
		sequence            sourceSequence
		toPostgres, toMySQL bool
	}{
		"serial":               {sourceSequence{schema: "shop", owner: "shop.orders"}, true, false},
		"identity":             {sourceSequence{schema: "shop", owner: "shop.orders", identity: true}, false, false},
		"without an owner":     {sourceSequence{schema: "shop"}, true, true},
		"of an uncopied table": {sourceSequence{schema: "shop", owner: "shop.logs"}, false, false},
		"shared with it":       {sourceSequence{schema: "shop", owner: "shop.logs", spellings: used}, true, false},
		"in another schema":    {sourceSequence{schema: "other"}, false, false},
		"used from there":      {sourceSequence{schema: "other", spellings: used}, true, true},
	} {
		c.sequence.name = "ids"
		for dbs, moves := range map[Databases]bool{withinPostgres: c.toPostgres, postgresToMySQL: c.toMySQL} {
			m := sequenceMover{Databases: dbs, copies: copyList{orders}, list: sequenceList{&c.sequence}}
			var want []placedSequence
			if moves {
				want = []placedSequence{{&c.sequence, dbs.Target.identifier("copy", "ids")}}
			}
			if got := m.placeSequences(); !slices.Equal(got, want) {
				t.Errorf("%s, to PostgreSQL %t: got %v, want %v", name, dbs.Target.Postgres, got, want)
			}
		}
	}
}

// Two sequences with one name would share a position.
func TestMergedSchemasKeepTheirSequencesApart(t *testing.T) {
	m := sequenceMover{Databases: withinPostgres}
	for i := range 3 {
		table := newCopy(fmt.Sprint("t", i))
		table.Table.Database = fmt.Sprint("schema", i)
		m.copies = append(m.copies, table)
		m.list = append(m.list, &sourceSequence{schema: table.Table.Database, name: "ids"})
	}
	names := map[string]bool{}
	for _, p := range m.placeSequences() {
		names[p.name] = true
	}
	if len(names) != len(m.list) || !names[`"shop"."ids"`] {
		t.Errorf("got %v", names)
	}
}

func TestCounterRepeatsNoNumberOfASequence(t *testing.T) {
	for _, c := range []struct {
		value int64
		used  bool
		want  int64
	}{{1, false, 1}, {1, true, 2}, {500, false, 500}, {500, true, 501}, {-7, true, 1}, {1 << 53, true, 1<<53 + 1}} {
		if got := autoIncrementAfter(c.value, c.used); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestCounterComesOnlyFromTheTableOptions(t *testing.T) {
	const head = "CREATE TABLE `t` (\n  `id` bigint unsigned AUTO_INCREMENT " +
		"COMMENT ') AUTO_INCREMENT=3'\n) ENGINE=InnoDB"
	for options, want := range map[string]string{
		"":                             "1",
		" AUTO_INCREMENT=42":           "42",
		" COMMENT=' AUTO_INCREMENT=5'": "1",
		" AUTO_INCREMENT=42 DEFAULT CHARSET=utf8mb4 COMMENT=' AUTO_INCREMENT=5'": "42",
		" AUTO_INCREMENT=18446744073709551615\n PARTITION BY HASH (`id`)":        "18446744073709551615",
	} {
		if got := autoIncrementOf(head + options); got != want {
			t.Errorf("%q gives %s, want %s", options, got, want)
		}
	}
}

func TestInstalledCounterBlocksIfASpareSequenceMayBeIts(t *testing.T) {
	for name, c := range map[string]struct {
		sequence         sourceSequence
		isPaired, blocks bool
	}{
		"spare":             {sourceSequence{schema: "shop"}, false, true},
		"paired":            {sourceSequence{schema: "shop"}, true, false},
		"of another column": {sourceSequence{schema: "shop", owner: "shop.users"}, false, false},
		"of another schema": {sourceSequence{schema: "other"}, false, false},
	} {
		orders := newCopy("orders")
		counters := installedCounters{
			session: &ddlSession{}, report: &report{}, tables: tableList{orders.CopiedTable},
			own: sequenceList{&c.sequence}, paired: map[*sourceSequence]bool{&c.sequence: c.isPaired},
			unplaced: []SchemaObject{orders.object("counter", "id")},
		}
		counters.listUnpaired()
		want := map[bool]outcome{false: noted, true: blocks}[c.blocks]
		if got := outcomeOf(counters.report, "shop.orders.id"); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
