package contracts

import (
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// draftOf returns a message with one column, or false if the column cannot have the value.
func draftOf(t *testing.T, name, declaration, value string) (*kafka.Fetched, bool) {
	table := &record.Table{Database: "s", Name: "t", Columns: []record.Column{change.Column(name, declaration)}}
	datum, ok := change.ParseDatum(&table.Columns[0], []byte(value))
	encoder, err := convert.NewEncoder(convert.Config{Value: convert.CanalJSON})
	if err != nil {
		t.Fatal(err)
	}
	if !ok {
		return nil, false
	}
	event := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{datum}}
	return &kafka.Fetched{Draft: encoder.Draft([]record.Record{{Value: event}})}, true
}

func fieldOf(t *testing.T, m *kafka.Fetched) *change.Field {
	codec, err := change.NewCodec(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	decoded, err := codec.Decode(m)
	if err != nil {
		t.Fatal(err)
	}
	return decoded.Changes[0].Row[0]
}

// The search in drafts must never clear a result in which the exact check finds the value.
func TestDraftsHideNoExposure(t *testing.T) {
	types := []string{
		"text", "char(40)", "bigint", "bigint unsigned", "decimal(12,2)", "numeric", "double", "float", "date", "time",
		"datetime", "timestamp(6) with time zone", "json", "blob", "boolean", "enum('gold','true')", "set('gold','b')",
	}
	values := []string{
		"ann@x.org", `["ann@x.org"]`, "12345", "-12345", "12345.50", "12345.5", "1987-06-17", "12:34:56", "true", "gold",
		"gold,b", "1987-06-17 12:34:56", "1987-06-17T12:34:56", "1987-06-17T12:34:56Z", "7",
	}
	type cell struct {
		draft convert.DraftView
		field *change.Field
		about string
	}
	cellsOf := func(name string) (cells []cell) {
		for _, declaration := range types {
			for _, value := range values {
				if m, ok := draftOf(t, name, declaration, value); ok {
					view, _ := convert.ViewOf(m.Draft)
					cells = append(cells, cell{view, fieldOf(t, m), declaration + " " + value})
				}
			}
		}
		return cells
	}
	w, own, cleared := Watch{Column: "a"}, cellsOf("a"), 0
	results := append(cellsOf("b"), own...)
	for _, given := range own {
		var suspects Suspects
		quick, isComplete := w.DraftValues(nil, given.draft, 0, 1)
		suspects.Reset(quick)
		for _, made := range results {
			if !isComplete || suspects.MayBeIn(made.draft, 0, 1) {
				continue
			}
			cleared++
			for _, value := range w.ValuesOf(nil, given.field) {
				if w.IsIn(made.field, value) {
					t.Errorf("%s is in %s, but the drafts clear it", given.about, made.about)
				}
			}
		}
	}
	if cleared == 0 {
		t.Error("the drafts clear nothing")
	}
}
