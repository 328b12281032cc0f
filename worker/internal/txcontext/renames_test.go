package txcontext

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// Each transaction has a task of its own, so only the note tells the earlier columns.
func TestRenamedColumnStaysExcluded(t *testing.T) {
	var note map[string]any
	for _, c := range []struct {
		column, exclude, want string
		findings              int
	}{
		{"token", "token", `{"actor":"a"}`, 0},
		{"secret", "token", `{"actor":"a"}`, 1},
		{"secret", "token", `{"actor":"a"}`, 1},
		{"secret", "other", `{"actor":"a","secret":"s"}`, 0},
	} {
		findings, change := 0, &record.ChangeEvent{Source: record.Source{TxnID: "1"}}
		a := Attacher{Exclude: []string{c.exclude}, Report: func(connectors.Finding) { findings++ }}
		a.Restore(note)
		context := &connectors.ContextEvent{
			Transaction: "1", Row: record.Row{record.Text([]byte("a")), record.Text([]byte("s"))},
			Table: &record.Table{Columns: []record.Column{{Name: "actor", Type: "text"}, {Name: c.column, Type: "text"}}},
		}
		for _, n := range a.Add(&connectors.Batch{Records: []record.Record{{Value: context}, {Value: change}}})[0].Notes {
			note = n.Position
		}
		if change.Source.Context != c.want || findings != c.findings {
			t.Errorf("%+v: the context is %s, with %d findings", c, change.Source.Context, findings)
		}
	}
}
