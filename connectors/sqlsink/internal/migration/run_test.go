package migration

import (
	"slices"
	"strings"
	"testing"
)

// tables has the further lines of each table's declaration, separated by semicolons.
type tables map[string]string

func (all tables) schema(others ...*Part) Schema {
	for name, lines := range all {
		declared := declaration(strings.FieldsFunc(lines, func(r rune) bool { return r == ';' })...)
		others = append(others, parseTable(Name{"db", name}, declared)...)
	}
	return NewSchema(others, func(*Part) bool { return true })
}

// planned returns the first choice of statements in each phase of a return or its preparation.
func planned(r *Runner, live bool) (statements []string) {
	phases, _ := r.completion(live)
	for _, plan := range phases {
		for _, s := range plan() {
			if len(s.scripts) > 0 {
				statements = append(statements, s.scripts[0]...)
			}
		}
	}
	return slices.DeleteFunc(statements, func(text string) bool { return text == "" })
}

func TestReturnDropsOnlyTablesThatTheSourceHasDropped(t *testing.T) {
	with, without := tables{"t": ""}.schema(), tables{}.schema()
	for name, c := range map[string]struct {
		sourceWas, source Schema
		dropped, want     []string
	}{
		"dropped":                   {with, without, []string{"db.t"}, []string{"DROP TABLE `t`"}},
		"dropped and created again": {with, with, []string{"db.t"}, nil},
		"invisible at the source":   {with, without, nil, nil},
		"not selected":              {without, without, []string{"db.other"}, nil},
	} {
		base := NewBaseline(c.sourceWas, with)
		r := &Runner{Base: base, Source: c.source, Target: with, Dropped: c.dropped}
		if got := planned(r, false); !slices.Equal(got, c.want) {
			t.Errorf("%s: the return runs %q, want %q", name, got, c.want)
		}
	}
}

func TestLeftoversSpareTheOldDatabasesOwnColumns(t *testing.T) {
	const column, aside = "`c` int DEFAULT NULL", "`c__old_1` int DEFAULT NULL"
	for _, c := range []struct {
		name, sourceWas, targetWas, source, target string
		isDropped                                  bool
	}{
		{"dropped at the source", column, column, "", column, true},
		{"set aside by the sink", "", "", "", aside, true},
		{"unchanged", column, column, column, column, false},
		{"added at the source", "", "", column, column, false},
		{"own", "", column, "", column, false},
		{"own since the cut-over", "", "", "", column, false},
		{"own, with the name of one set aside", "", aside, "", aside, false},
		{"the source's, with such a name", "", "", aside, aside, false},
	} {
		m := Merge{
			Base:   NewBaseline(tables{"t": c.sourceWas}.schema(), tables{"t": c.targetWas}.schema()),
			Source: tables{"t": c.source}.schema(), Target: tables{"t": c.target}.schema(),
		}
		if got := m.Leftovers(); (len(got) == 1) != c.isDropped || len(got) > 1 {
			t.Errorf("%s: drops %v", c.name, got)
		}
		m.Source = tables{}.schema()
		if got := m.Leftovers(); len(got) > 0 {
			t.Errorf("%s: a table that the source does not show loses %v", c.name, got)
		}
	}
}

func TestSwappedTablesKeepTheirOwnObjects(t *testing.T) {
	const index = "KEY `k` (`v`)"
	base := NewBaseline(tables{"a": "", "b": index}.schema(), tables{"a": index, "b": index}.schema())
	base.Follow([]Copy{{ID: "1", Table: "db.a"}, {ID: "2", Table: "db.b"}})
	base.Follow([]Copy{{ID: "1", Table: "db.b", Altered: true}, {ID: "2", Table: "db.a", Altered: true}})
	r := &Runner{
		Base: base, Source: tables{"a": "", "b": ""}.schema(), Target: tables{"a": index, "b": index}.schema(),
	}
	if got, want := planned(r, false), []string{"ALTER TABLE `a` DROP INDEX `k`"}; !slices.Equal(got, want) {
		t.Errorf("the return runs %q, want %q", got, want)
	}
}

// objectOf returns a part outside the tables whose statements name its kind.
func objectOf(kind Kind, name string) *Part {
	word := string(kind)
	return &Part{Kind: kind, Name: name, definition: name, create: "+" + word, drop: "-" + word}
}

func TestOrderOfAReturnAndItsPreparation(t *testing.T) {
	var before, after []*Part
	for _, kind := range []Kind{kindTrigger, kindView, kindForeignKey, kindUnique, kindSequence, kindRoutine} {
		before, after = append(before, objectOf(kind, "old")), append(after, objectOf(kind, "new"))
	}
	after = append(after, objectOf(kindComment, "new"))
	target := tables{}.schema(before...)
	const first = "-trigger -view -foreign key -unique index +routine +sequence +unique index "
	for _, c := range []struct {
		live, checksForeignKeys, keepsPrograms bool
		want                                   string
	}{
		{false, true, false, first + "+foreign key +view +trigger +comment -sequence -routine"},
		{true, false, false, first + "+foreign key +view -sequence -routine"},
		{true, true, false, first + "+view -sequence -routine"},
		{true, true, true, strings.TrimPrefix(first, "-trigger ") + "+view -sequence"},
	} {
		r := &Runner{
			ChecksForeignKeys: c.checksForeignKeys,
			Base:              NewBaseline(target, target), Source: tables{}.schema(after...), Target: target,
			KeepsPrograms: c.keepsPrograms,
		}
		if got := strings.Join(planned(r, c.live), " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// Each database has no definition of an index, or one of two, at the cut-over and now.
func TestReturnTouchesOnlyWhatTheSourceHasChanged(t *testing.T) {
	versions := []string{"", "KEY `k` (`v`)", "KEY `k` (`v`,`id`)"}
	for n := range 81 {
		sourceWas, targetWas, source, target := versions[n%3], versions[n/3%3], versions[n/9%3], versions[n/27]
		r := &Runner{
			Base:   NewBaseline(tables{"t": sourceWas}.schema(), tables{"t": targetWas}.schema()),
			Source: tables{"t": source}.schema(), Target: tables{"t": target}.schema(),
		}
		isOwn := sourceWas == "" && targetWas != "" && target != ""
		mustChange := source != sourceWas && source != target && !isOwn
		if got := planned(r, false); (len(got) > 0) != mustChange {
			t.Errorf("source %q to %q, target %q to %q: the return runs %q", sourceWas, source, targetWas, target, got)
		}
	}
}
