package tabular

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// withFields returns a JSON object or a row of CSV.
func withFields(names []string, asJSON bool) record.Record {
	if asJSON {
		return record.Record{Topic: "t", Value: []byte(`{"` + strings.Join(names, `":"x","`) + `":"x"}`)}
	}
	row := &record.Struct{Schema: &record.Schema{Type: record.TypeStruct}}
	for _, name := range names {
		field := record.Field{Name: name, Schema: &record.Schema{Type: record.TypeString}}
		row.Schema.Fields, row.Values = append(row.Schema.Fields, field), append(row.Values, "x")
	}
	return record.Record{Topic: "t", Value: row}
}

// In a case, a comma ends a record, and a slash a batch.
func TestNewFieldsNameTheLackingColumns(t *testing.T) {
	for _, c := range []struct{ in, key, csv, json string }{
		{"id email / id Email", "", "Email:[email]", "Email:[email]"},
		{"id email / id contact", "", "contact:[email]", "contact:[email]"},
		{"id email / id email E-Mail", "", "", ""},
		{"id email / id email city", "", "", ""},
		{"id email, id / id city", "", "city:[email]", "city:[email]"},
		{"id email / id city, id email city", "", "", ""},
		{"id email, id / id mail", "", "mail:[email]", "mail:[email]"},
		{"id contact, id email", "", "contact:[email] email:[contact]", ""},
		{"Email", "table.columns.email=text", "Email:[email] email:[Email]", "Email:[email] email:[Email]"},
	} {
		for asJSON, want := range map[bool]string{false: c.csv, true: c.json} {
			given := configOf(strings.Fields(c.key)...)
			source := newTask(t, given)
			if err := source.prepareAlone(given); err != nil {
				t.Fatal(err)
			}
			var former tableevent.Former
			for batch := range strings.SplitSeq(c.in, "/") {
				b := &connectors.Batch{}
				for names := range strings.SplitSeq(batch, ",") {
					b.Records = append(b.Records, withFields(strings.Fields(names), asJSON))
				}
				if err := source.convert(b, nil); err != nil {
					t.Fatal(err)
				}
				_ = json.Unmarshal(header(&b.Records[0], tableevent.FormerHeader), &former) // it may have none
			}
			if got := fmt.Sprint(former.Columns); got != "map["+want+"]" {
				t.Errorf("%s, JSON %v: got %s, want %s", c.in, asJSON, got, want)
			}
		}
	}
}
