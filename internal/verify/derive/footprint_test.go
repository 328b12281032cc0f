package derive

import (
	"fmt"
	"testing"
)

var footprints = map[string]string{
	`row.change("a", "***").without(["b", "c"])`:           "[] [a b c] in the server",
	`row.change("a", sha256(row.a)).without("b")`:          "[a] [a b] in the server",
	`row.change("a", sha256(row.b))`:                       "[b] [a]",
	`row.change("a", sha256("salt" + row.a))`:              "[a] [a]",
	`row.change("a", "x").change("a", sha256(row.a))`:      "[a] [a]",
	`row.change("a", null)`:                                "[] [a]",
	`row.with({"a": row["b"] + row.?c.orValue("")})`:       "[b c] [a]",
	`row.rename("a", "b")`:                                 "[a] [a b]",
	`has(row.a) && table == "t" ? row.without("a") : drop`: "[a] [a]",
	`row.a == "paid" || "b" in row`:                        "[a b] []",
	`row.change(row.a, "x")`:                               "unknown",
	`row.change("a", text(row))`:                           "unknown",
	`row.change("a", text(.row))`:                          "unknown",
	`row.change("a", row[row.b])`:                          "unknown",
	`row.change("a", key.id)`:                              "unknown",
	`row.change("a", cel.bind(r, row, r.b))`:               "unknown",
	`row.change("a", row.without("c").b)`:                  "unknown",
	`row.with(json(row.a))`:                                "unknown",
	`row.with({row.a: 1})`:                                 "unknown",
	`row.without(["a", row.b])`:                            "unknown",
	`{"id": row.id}`:                                       "unknown",
	`json(row.a).change("b", "x")`:                         "unknown",
	`size(row) > 3`:                                        "unknown",
	`op == "delete" ? drop : row`:                          "unknown",
	`{"value": value.rows(r, r.change("a", "***"))}`:       "unknown",
}

func TestFootprint(t *testing.T) {
	for text, want := range footprints {
		var f footprint
		got := "unknown"
		if f.add(text) {
			if got = fmt.Sprint(f.reads, f.writes); !f.computes {
				got += " in the server"
			}
		}
		if got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}
