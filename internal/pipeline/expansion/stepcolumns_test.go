package expansion_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
)

func TestColumnUses(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ steps, target, want string }{
		{steps: `{mapping: 'row.change("a", "***")'}`, want: "false [] [] map[]"},
		{
			steps: `{mapping: '5 == row.a && row["b"] in ["x"] && has(row.c) && row.c > "2024-01"'}`,
			want:  "false [a b c] [a b] map[a:bigint b:longtext]",
		},
		{
			steps: `{mapping: 'row.change("a", size(row.a))'}`, target: "when: 'row.a > 1 && row.b == true'",
			want: "false [a] [] map[]; false [a b] [a b] map[b:boolean]",
		},
		{steps: "{function: f}", target: "steps: [{mapping: 'row.a > 1'}]", want: "true [] [] map[]; false [a] [a] map[]"},
		{steps: "{sum: {table: t, by: [a], columns: [b]}}", want: "false [a b] [a b] map[]"},
		{
			steps: "{join: {table: t, with: {u: {table: u, on: a=b, as: object}}}}",
			want:  "false [a] [a] map[]; false [b] [b] map[]",
		},
	} {
		d, err := definition.Define(fixture.Parse(t, fmt.Sprintf("{pipeline: p, sources: [{url: 'file:///in/t.csv'}], steps: [%s], "+
			"targets: [{url: 'https://hook/a', %s}]}", c.steps, c.target)))
		if err != nil {
			t.Fatal(err)
		}
		var uses []string
		for _, u := range expansion.ColumnUses(d) {
			uses = append(uses, fmt.Sprint(u.All, u.Columns, u.Required, u.Compared))
		}
		if got := strings.Join(uses, "; "); got != c.want {
			t.Errorf("%s %s: got %s, want %s", c.steps, c.target, got, c.want)
		}
	}
}

func TestEditedColumns(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		`row.change("a", "***")`:                  "a",
		`row.without(["b", "a"])`:                 "a b",
		`has(row.a) ? row.change("a", "x") : row`: "a",
		`row.with({"a": 0})`:                      "a",
		`row.with({"b": 1}).without("a")`:         "a b",
		`row.a > 1`:                               "",
	} {
		var finder expansion.UseFinder
		if got := strings.Join(finder.ExpressionUse("", expression).Edited, " "); got != want {
			t.Errorf("%s: got %q, want %q", expression, got, want)
		}
	}
}

func TestMappingsThatBuildRows(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]bool{
		`{"id": row.id}`:                        true,
		`row.a > 1 ? row : drop`:                false,
		`row.a > 1 ? row : {"id": row.id}`:      true,
		`row.change("a", "***").without(["b"])`: false,
		`row.a > 1`:                             false,
	} {
		var finder expansion.UseFinder
		if got := finder.ExpressionUse("", expression).BuildsRow; got != want {
			t.Errorf("%s: got %t, want %t", expression, got, want)
		}
	}
}
