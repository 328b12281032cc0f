package notifysink

import (
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestUnknownOldValuesInTexts(t *testing.T) {
	t.Parallel()
	table := &record.Table{Name: "t", Key: []int{0}, Columns: []record.Column{{Name: "id"}, {Name: "n"}}}
	row := record.Row{record.Int(1), record.Int(9)}
	const difference = "{{before.n}} {{row.n - before.n}}"
	for _, c := range [][3]string{ // header, template, text
		{`[]`, difference, "9 0"},
		{`*`, difference, "(unknown) (unknown)"},
		{``, difference, "(unknown) (unknown)"},
		{`["n"]`, pipelineText, "id=1 | n: (unknown) → 9 "},
		{`[]`, "{{context.user}}{{context.other}} in {{transaction}}", "ann in 7"},
	} {
		r := record.Record{Headers: []record.Header{
			record.TextHeader(transactionHeader, "7"), record.TextHeader(contextHeader, `{"user":"ann"}`),
		}}
		if c[0] != "" {
			r.Headers = append(r.Headers, record.TextHeader(changedHeader, c[0]))
		}
		e := newEvent(&r, &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: row, After: row}, nil)
		v, _ := spec.Parse(map[string]string{Channel: "slack", Template: c[1]})
		x, _ := compile(v)
		got, err := x.fill(t.Context(), &message{event: e, Count: 1, Events: []*event{e}})
		if err != nil || got.text != c[2] {
			t.Errorf("%q: got %q, %v", c, got.text, err)
		}
	}
}

func TestTemplateDoesNotGuessAtUnknownOldValue(t *testing.T) {
	t.Parallel()
	table := &record.Table{Name: "t", Key: []int{0}, Columns: []record.Column{{Name: "id"}, {Name: "n"}}}
	row := record.Row{record.Int(1), record.Int(9)}
	r := record.Record{Headers: []record.Header{record.TextHeader(changedHeader, "*")}}
	e := newEvent(&r, &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: row, After: row}, nil)
	for condition, fails := range map[string]bool{
		`"n" in changed`: true, `before.n != row.n`: true, `"id" in changed`: false,
		`has(before.n) && before.n > 1`: false,
	} {
		v, _ := spec.Parse(map[string]string{Channel: "slack", Template: "a{{if " + condition + "}}b{{end}}"})
		x, _ := compile(v)
		got, err := x.fill(t.Context(), &message{event: e, Count: 1, Events: []*event{e}})
		if (err != nil) != fails || !fails && got.text != "a" {
			t.Errorf("%s: got %q, %v", condition, got.text, err)
		}
	}
}
