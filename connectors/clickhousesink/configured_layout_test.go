package clickhousesink

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Changes without old values move and delete the rows of a sorted and partitioned table, also when
// they come again, lack a column, or meet a TTL.
func TestArrangedRowsMove(t *testing.T) {
	for _, shape := range []tables.Shape{tables.Mirror, tables.SoftDelete, tables.History} {
		seed := rand.Uint64()
		t.Log("seed", seed)
		k, random := currentKitchen(t), rand.New(rand.NewPCG(seed, 0))
		s := k.sink(t, connectors.TaskContext{}, tables.Purpose, "analytics", tables.TableShape, string(shape),
			tables.OrderBy, ".* => city", tables.PartitionBy, ".* => month(day)",
			tables.ColumnTypes, ".* city .* => LowCardinality(String)")
		src, today := shop("t", "id int", "city text", "day date", "seen datetime"), time.Now().UTC().Format(time.DateTime)
		described := connectors.TableEvent{Kind: connectors.TableDescribed, Name: "shop.t", Stream: true}
		sample := event(src, record.OpCreate, record.Int(0), text(""), text("2024-01-01"), text(today))
		_, err := s.FollowTable(t.Context(), described, &record.Record{Topic: "t", Value: sample})
		must(t, err)
		k.rows(t, "ALTER TABLE t MODIFY TTL toDateTime(assumeNotNull(seen)) + INTERVAL 2 YEAR")

		absent, cities, days := record.Datum{Kind: record.KindAbsent}, map[int64]string{}, map[int64]string{}
		var log []*record.ChangeEvent
		for range 48 {
			id, city := random.Int64N(6), []string{"Bonn", "Oslo", `\N`}[random.IntN(3)]
			day, value := fmt.Sprintf("2024-0%d-0%d", 1+random.IntN(2), 1+random.IntN(2)), text(city)
			switch exists := days[id] != ""; {
			case exists && random.IntN(4) == 0:
				log = append(log, event(src, record.OpDelete, record.Int(id), absent, absent, absent))
				delete(days, id)
				continue
			case exists && shape == tables.Mirror && random.IntN(4) == 0:
				city, value = cities[id], absent
			case city == `\N`:
				value = record.Null()
			}
			c := event(src, record.OpUpdate, record.Int(id), value, text(day), text(today))
			log, c.Before, cities[id], days[id] = append(log, c), nil, city, day
		}
		for _, from := range []int{0, 12, 6, 18, 24, 36, 30, 36} {
			must(t, put(t, s, 0, int64(1+from), log[from:from+12]...))
		}
		var want []string
		for _, id := range slices.Sorted(maps.Keys(days)) {
			want = append(want, fmt.Sprintf("%d\t%s\t%s", id, cities[id], days[id]))
		}
		const current = "SELECT id, city, day FROM t__current ORDER BY id"
		k.answers(t, current, want...)
		k.rows(t, "OPTIMIZE TABLE t FINAL")
		k.answers(t, current+" SETTINGS do_not_merge_across_partitions_select_final = 1", want...)
		must(t, s.editor.Sweep(t.Context(), "t", follow.Stale{TimeUS: time.Now().UnixMicro()}))
		k.answers(t, current)
	}
}

// An arranged table stays the sink's own, and follows the source's columns.
func TestArrangedTableFollows(t *testing.T) {
	k, offset := currentKitchen(t), int64(0)
	s := k.sink(t, connectors.TaskContext{}, tables.RetypeEnabled, "true", tables.DropEnabled, "true",
		tables.OrderBy, ".* => n", tables.PartitionBy, ".* => year(day)", tables.ColumnTypes, ".* id .* => UInt16")
	describe := func(want string, columns ...string) {
		t.Helper()
		src := shop("t", columns...)
		c := event(src, record.OpCreate, record.Row{record.Int(1), text("2024-01-01"), record.Int(7)}[:len(columns)]...)
		described := connectors.TableEvent{Kind: connectors.TableDescribed, Name: "shop.t", Stream: true}
		_, err := s.FollowTable(t.Context(), described, &record.Record{Topic: "t", Offset: offset, Value: c})
		must(t, err)
		must(t, put(t, s, 0, offset+1, c))
		offset += 2
		k.answers(t, "SELECT trim(BOTH '()' FROM sorting_key), partition_key"+fromTables("t"), want)
		k.answers(t, "SELECT id, toTypeName(id) FROM t FINAL", "1\tUInt16")
	}
	describe("id, day\ttoYear(day)", "id int", "day date")
	describe("n, id, day\ttoYear(day)", "id int", "day date", "n int")
	describe("n, id\t", "id bigint", "day text", "n bigint")
	describe("id\t", "id bigint", "day text")
}

func FuzzChoice(f *testing.F) {
	for _, text := range []string{"Decimal(10,2)", "Array(Array(Int32))", "LowCardinality(Nullable(String))", "JSON"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if typ, err := parseChoice(text, false); err == nil {
			if again, _ := parseChoice(typ, false); again != typ {
				t.Errorf("%q gives %q, and then %q", text, typ, again)
			}
		}
	})
}
