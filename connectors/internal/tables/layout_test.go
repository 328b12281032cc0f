package tables

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// After any sequence of layouts, each name holds the values of its column, and only Drop loses a column.
func TestPlanColumnsKeepsValuesWithTheirColumn(t *testing.T) {
	for seed := range uint64(200) {
		random, f := rand.New(rand.NewPCG(seed, 0)), Following{Rename: true, Drop: seed%2 == 0}
		target, ids := map[string]int{}, 0
		var old Layout
		for range 8 {
			var now Layout
			for i, letter := range random.Perm(5)[:1+random.IntN(5)] {
				c := KnownColumn{Name: string(rune('a' + letter))}
				if i < len(old.Columns) && random.IntN(4) > 0 {
					c.ID = old.Columns[i].ID
				} else {
					ids++
					c.ID = ids
				}
				now.Columns = append(now.Columns, c)
			}
			changes := PlanColumns(old, now, slices.Sorted(maps.Keys(target)), false, f)
			for _, name := range changes.Drop {
				delete(target, name)
			}
			for _, m := range InOrder(changes.Rename) {
				if target[m.To] != 0 || target[m.From] == 0 {
					t.Fatalf("seed %d: cannot apply %v to %v", seed, m, target)
				}
				target[m.To] = target[m.From]
				delete(target, m.From)
			}
			for _, c := range now.Columns {
				if _, known := old.Successor(now, c); !known && target[c.Name] == 0 {
					target[c.Name] = c.ID
				}
				if target[c.Name] != c.ID {
					t.Fatalf("seed %d: the target is %v, want %v", seed, target, now)
				}
			}
			if f.Drop && len(target) != len(now.Columns) || !f.Drop && len(target) != ids {
				t.Fatalf("seed %d: the target is %v after %d columns", seed, target, ids)
			}
			old = changes.Layout
		}
	}
}

func TestShorten(t *testing.T) {
	long := "x" + strings.Repeat("订单", 20)
	if a, b := Shorten(long+"a", 63), Shorten(long+"b", 63); a == b || len(a) > 63 || !utf8.ValidString(a) {
		t.Error(a, b)
	}
}

func TestGuessedTypesFollowTheDefinition(t *testing.T) {
	layout := func(guess, declared string) Layout {
		return LayoutOf(&record.Table{Columns: []record.Column{{Name: "a", Type: guess, Guessed: true}}},
			&connectors.TableDefinition{Columns: []connectors.ColumnDefinition{{ID: 1, Name: "a", Type: declared}}})
	}
	for declared, want := range map[string]int{"varchar(40)": 1, "int": 0} {
		got := PlanColumns(layout("int", "int"), layout("longtext", declared), []string{"a"}, false, Following{Retype: true})
		if len(got.Retype) != want {
			t.Errorf("int to %s retypes %q", declared, got.Retype)
		}
	}
}
