package padding

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestTrim(t *testing.T) {
	var trimmer Trimmer
	for _, c := range []struct{ typ, value, want string }{
		{"character(6)", " a\t   ", " a\t"},
		{"character(2)", "  ", ""},
		{"char(3)", "a  ", "a"},
		{"bpchar", "a ", "a"},
		{"character(5)[]", `{{"NULL ",NULL},{"a \"  ","\\    "}}`, `{{"NULL",NULL},{"a \"","\\"}}`},
		{"character varying(3)", "a  ", "a  "},
		{"text[]", `{"a "}`, `{"a "}`},
		{`"char"`, " ", " "},
	} {
		table, value := &record.Table{Columns: []record.Column{record.ParseCanalType(c.typ)}}, []byte(c.value)
		table.Columns[0].Default = c.value
		row := func() record.Row { return record.Row{record.Text(value)} }
		e := &record.ChangeEvent{Table: table, Before: row(), After: row(), KeyOnly: &record.KeyRow{Table: table, Row: row()}}
		trimmer.Trim([]record.Record{{}, {Value: &record.ChangeEvent{Table: table}}, {Value: e}})
		if got := e.Table.Columns[0].Default; got != c.want || table.Columns[0].Default != c.value {
			t.Errorf("%s %q: the default is %q", c.typ, c.value, got)
		}
		for _, got := range []record.Row{e.Before, e.After, e.KeyOnly.Row} {
			if string(got[0].B) != c.want || got[0].B == nil || string(value) != c.value {
				t.Errorf("%s %q: got %q, want %q; the input is now %q", c.typ, c.value, got[0].B, c.want, value)
			}
		}
	}
}

func FuzzTrimItems(f *testing.F) {
	f.Add(`a" \ `, "  ")
	f.Fuzz(func(t *testing.T, a, b string) {
		TrimItems([]byte(a))
		array, _ := json.Marshal([]string{a, b})
		want, _ := json.Marshal([]string{strings.TrimRight(a, " "), strings.TrimRight(b, " ")})
		if got := TrimItems(array); string(got) != string(want) {
			t.Errorf("%s: got %s, want %s", array, got, want)
		}
	})
}
