package migration

import (
	"slices"
	"strings"
	"testing"
)

func declaration(lines ...string) string {
	lines = append([]string{"`id` int NOT NULL", "`v` int DEFAULT NULL", "PRIMARY KEY (`id`)"}, lines...)
	return "CREATE TABLE `t` (\n  " + strings.Join(lines, ",\n  ") + "\n) ENGINE=InnoDB AUTO_INCREMENT=7"
}

func schemaOf(table, line string) Schema {
	return NewSchema(parseTable(Name{"db", table}, declaration(line)), func(*Part) bool { return true })
}

func firstStatement(steps []step) string {
	if len(steps) == 0 {
		return ""
	}
	return strings.TrimPrefix(steps[0].scripts[0][0], "ALTER TABLE `renamed` ")
}

func TestMerge(t *testing.T) {
	const a, wide, b = "UNIQUE KEY `a` (`v`)", "UNIQUE KEY `a` (`v`,`id`)", "UNIQUE KEY `b` (`v`)"
	const drop = "DROP INDEX `a`"
	for _, c := range []struct{ name, sourceWas, targetWas, source, target, relaxes, completes string }{
		{"unchanged difference", a, wide, a, wide, "", ""},
		{"never in the target", a, "", a, "", "", ""},
		{"own", "", a, "", a, "", ""},
		{"own since the cut-over", "", "", "", a, "", ""},
		{"own name is needed", "", a, wide, a, "", ""},
		{"added", "", "", a, "", "", "ADD " + a},
		{"added early", "", "", a, a, drop, ""},
		{"dropped", a, a, "", a, drop, drop},
		{"changed", a, a, wide, a, drop, drop + ", ADD " + wide},
		{"renamed", a, a, b, a, drop, "RENAME INDEX `a` TO `b`"},
		{"made way", a, a, a, "", "", "ADD " + a},
	} {
		t.Run(c.name, func(t *testing.T) {
			base := NewBaseline(schemaOf("t", c.sourceWas), schemaOf("t", c.targetWas))
			base.Follow([]Copy{{ID: "1", Table: "db.t"}})
			base, err := Unpack(base.Pack())
			if err != nil {
				t.Fatal(err)
			}
			base.Follow([]Copy{{ID: "1", Table: "db.renamed", Altered: true}})
			m := &Merge{Base: base, Source: schemaOf("renamed", c.source), Target: schemaOf("renamed", c.target)}
			if got := firstStatement(relaxer{m, []string{"db.renamed"}}.constraints()); got != c.relaxes {
				t.Errorf("a suspended table gets %q, want %q", got, c.relaxes)
			}
			if got := firstStatement(relaxer{m, nil}.constraints()); got != "" {
				t.Errorf("a streaming table gets %q", got)
			}
			got := firstStatement(slices.Concat(m.renames(), m.drops(earlyDrops), m.changes(kindUnique)))
			if got != c.completes {
				t.Errorf("the return runs %q, want %q", got, c.completes)
			}
		})
	}
}

func TestMirrorKeepsAddedConstraints(t *testing.T) {
	for _, line := range []string{"UNIQUE KEY `a` (`v`)", "CONSTRAINT `c` CHECK (`v` > 0)"} {
		with, without := schemaOf("t", line), schemaOf("t", "")
		for name, c := range map[string]struct {
			record *Baseline
			drops  int
		}{
			"inherited":    {Inherit(Inherit(nil, with, with), without, with), 1},
			"renamed":      {Inherit(nil, schemaOf("old", line), schemaOf("old", line)), 1},
			"added before": {Inherit(nil, without, with), 0},
			"added later":  {Inherit(nil, without, without), 0},
			"no record":    {nil, 0},
		} {
			m := &Merge{Base: Mirror(without, with, c.record), Source: without, Target: with}
			if got := len(relaxer{m, []string{"db.t"}}.constraints()); got != c.drops {
				t.Errorf("%s, %s: %d drops", line, name, got)
			}
		}
	}
}

func TestMirrorKeepsAddedPartitions(t *testing.T) {
	partitioned := func(names string) Schema {
		lines := []string{declaration()}
		for _, name := range names {
			lines = append(lines, "PARTITION `"+string(name)+"` VALUES IN (1)")
		}
		return NewSchema(parseTable(Name{"db", "t"}, strings.Join(lines, "\n")), func(*Part) bool { return true })
	}
	for _, c := range []struct {
		was, source, target string
		steps               int
	}{{"", "", "x", 0}, {"a", "a", "ax", 0}, {"a", "ab", "a", 1}, {"ab", "bc", "ab", 1}, {"a", "", "a", 1}} {
		source, target := partitioned(c.source), partitioned(c.target)
		m := &Merge{Base: Mirror(source, target, Inherit(nil, partitioned(c.was), target)), Source: source, Target: target}
		if got := len(relaxer{m, []string{"db.t"}}.values()); got != c.steps {
			t.Errorf("%+v: %d steps", c, got)
		}
	}
}

func TestRelocate(t *testing.T) {
	places := Places{{"copy", ""}: {"public", ""}, {"copy", "rates"}: {"public", "Prices"}}
	const want = `ON public."Prices", public."order", other.rates`
	if got := places.Relocate(`ON copy.rates, copy."order", other.rates`); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzParseTable(f *testing.F) {
	f.Add(declaration("`e` enum('a)','it''s') COLLATE x NOT NULL", "CONSTRAINT `c` CHECK (`v` > 0)", "KEY `k` (`v`)"))
	f.Fuzz(func(t *testing.T, text string) {
		s := NewSchema(parseTable(Name{"db", "t"}, text), func(*Part) bool { return true })
		m := Merge{Base: NewBaseline(s, s), Source: s, Target: s}
		if len(m.wanted(creationOrder...))+len(m.drops(earlyDrops)) > 0 {
			t.Error("an unchanged table needs a change")
		}
	})
}
