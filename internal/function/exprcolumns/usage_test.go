package exprcolumns

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// describe lists the fields that are not zero.
func describe(fields ...any) string {
	var parts []string
	for pair := range slices.Chunk(fields, 2) {
		switch text := fmt.Sprint(pair[1]); text {
		case "false", "[]", "map[]":
		case "true":
			parts = append(parts, fmt.Sprint(pair[0]))
		default:
			parts = append(parts, fmt.Sprint(pair[0], text))
		}
	}
	return strings.Join(parts, " ")
}

var readCases = map[string]string{
	`row.a > before["b"] && 'c' in changed`:                 "required[a b c] old[b c]",
	`has(row.a) && row.a > 1 || row.?b.hasValue()`:          "optional[a b] comparedmap[a:[1]]",
	`"a" in row && row.b in ["x", "y"] && 2 < key.id`:       "required[b id] optional[a] comparedmap[b:[x y] id:[2]]",
	`has(row.doc.a) && row.a`:                               "required[a doc]",
	`events.map(e, e.before.a + e.row.b) + events[0].row.c`: "required[a b c] old[a]",
	`events.map(e, text(e))`:                                "all",
	`changed.map(c, before[c])`:                             "allOld all",
	`row.doc.before.a == context.user`:                      "required[doc] context[user]",
	`row.tags.exists(context, context.a)`:                   "required[tags]",
	`row.tags.exists(row, row.a == .row.b)`:                 "required[b tags]",
	`row.with({"n": size(row)})`:                            "all",
	`row.with({"v": row[row.name]})`:                        "required[name] all",
	`row.without(row.name)`:                                 "required[name] all",
	`cel.bind(r, row, r.b)`:                                 "all",
	`{"id": row.id, "rest": row.without("id")}`:             "required[id] all",
	`{"value": value.rows(r, r.change("a", r.b))}`:          "required[b]",
	`{"value": value.rows(r, r.change("a", text(r)))}`:      "all",
	`{"value": value.after}`:                                "all",
	`row.a ? 1`:                                             "all",
}

func TestReads(t *testing.T) {
	for text, want := range readCases {
		u := Analyze(text)
		got := describe("required", u.Required, "optional", u.Optional, "old", u.Old, "allOld", u.AllOld,
			"compared", u.Compared, "context", u.ContextMembers, "all", u.UsesAll)
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

var resultCases = map[string]string{
	`row.change("a", "*").without(["b", "c"])`:                     "overwritten[a b c] unguarded[a b c] masked[a b c]",
	`has(row.a) ? row.change("a", "*") : keep`:                     "overwritten[a]",
	`has(row.doc.a) ? row.without("a") : drop`:                     "overwritten[a] unguarded[a] masked[a] drops",
	`row.with({"n": 1}).without(["n", "b"])`:                       "overwritten[b n] unguarded[b] set[n]",
	`row.rename("a", "b").change("b", "*")`:                        "overwritten[a b] unguarded[a] set[b]",
	`row.with(json(row.a)).without("b")`:                           "overwritten[b] unnamed",
	`row.without(["a", row.b])`:                                    "overwritten[a] unguarded[a] masked[a] unnamed",
	`(row.n > 1 ? row.with({"a": 1}) : row).without("a")`:          "overwritten[a] set[a]",
	`cel.bind(x, 1, row.without("a"))`:                             "overwritten[a] unguarded[a] masked[a] builds",
	`row.change("doc", row.doc.without("a"))`:                      "overwritten[doc] unguarded[doc] masked[doc]",
	`json(row.a).change("b", "x")`:                                 "builds",
	`{"value": row.a}`:                                             "builds",
	`row.n > 1`:                                                    "drops",
	`row.active`:                                                   "drops builds fromColumn",
	`{"value": value.rows(r, r.without("a"))}`:                     "overwritten[a] unguarded[a] masked[a]",
	`{"value": value.rows(r, has(r.a) ? r.without("a") : r)}`:      "overwritten[a]",
	`topic == "t" ? drop : {"key": key, "value": value}`:           "drops",
	`{"value": value.rows(r, r.with({"a": 1})).rows(x, {"b": 1})}`: "set[a] builds",
	`{"topic": "other"}`:                                           "routes",
	`{"value":`:                                                    "builds",
}

func TestResults(t *testing.T) {
	for text, want := range resultCases {
		u := Analyze(text)
		got := describe("overwritten", u.Overwritten, "unguarded", u.Unguarded, "masked", u.Masked, "set", u.Set,
			"unnamed", u.EditsUnnamed, "drops", u.Drops, "builds", u.BuildsRow, "fromColumn", u.BuildsOnlyFromColumn,
			"routes", u.Routes)
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

var volatileCases = map[string]string{
	`row.change("a", "*")`: "stable",
	`op != "delete"`:       "stable",
	`op != "update"`:       "",
	`row.change("a", "*").with({"at": commit_time})`:     "[at]",
	`row.with({"a": op}).rename("a", "b")`:               "[a b]",
	`{"id": row.id, "d": row.n - before.n}`:              "[d]",
	`origin == "log" ? row.without("a") : drop`:          "",
	`snapshot ? row.change("a", "*") : row`:              "[a]",
	`snapshot ? {"a": 1} : row`:                          "all",
	`row.without(changed)`:                               "all",
	`before`:                                             "all",
	`value != null && value.table == "t" ? keep : drop`:  "stable",
	`{"value": value.rows(r, r.with({"at": value.es}))}`: "all",
}

func TestVolatile(t *testing.T) {
	for text, want := range volatileCases {
		u := Analyze(text)
		if got := describe("stable", u.Stable, "", u.Volatile, "all", u.AllVolatile); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzAnalyze(f *testing.F) {
	for _, cases := range []map[string]string{readCases, resultCases, volatileCases} {
		for text := range cases {
			f.Add(text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		u := Analyze(text)
		for _, sets := range [][2][]string{
			{u.Masked, u.Unguarded},
			{u.Unguarded, u.Overwritten},
			{u.Old, u.Read},
			{u.Optional, u.Read},
			{u.Read, union(u.Required, u.Optional)},
			{union(u.Read, u.Written(), u.Volatile), u.Mentions},
		} {
			if len(without(sets[0], sets[1])) > 0 {
				t.Errorf("%q is not within %q in %+v", sets[0], sets[1], u)
			}
		}
		if u.Stable && (u.AllVolatile || len(u.Volatile) > 0) {
			t.Errorf("a stable expression has volatile columns: %+v", u)
		}
	})
}
