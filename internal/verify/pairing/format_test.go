package pairing

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestColumnsThatMessagesChange(t *testing.T) {
	columns := []record.Column{
		{Name: "signed", Family: record.FamilyBigInt},
		{Name: "unsigned", Family: record.FamilyBigInt, Unsigned: true},
		{Name: "blob", Family: record.FamilyBlob},
		{Name: "millis", Family: record.FamilyDateTime, Scale: 3},
		{Name: "micros", Family: record.FamilyDateTime, Scale: 6},
		{Name: "spans", Family: record.FamilyArray, Items: &record.Column{Family: record.FamilyInterval}},
	}
	lossy := record.Envelope{Binary: "hex", TimePrecision: "connect"}
	for name, c := range map[string]struct {
		format messages
		modes  record.Envelope
		want   string
	}{
		"Canal":          {modes: lossy},
		"plain JSON":     {format: messages{untyped: true}, want: "blob spans"},
		"with a schema":  {format: messages{envelope: true}, want: "spans"},
		"other modes":    {format: messages{envelope: true}, modes: lossy, want: "blob micros spans"},
		"without schema": {format: messages{envelope: true, untyped: true}, want: "unsigned blob millis micros spans"},
	} {
		var changed []string
		for _, column := range columns {
			if c.format.changes(&column, &c.modes) {
				changed = append(changed, column.Name)
			}
		}
		if got := strings.Join(changed, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWritesPlainCanal(t *testing.T) {
	for setting, want := range map[string]bool{
		"key.converter=avro": true, "value.converter=canal-json": true, "value.converter.canal.rows=9": true,
		"value.converter=avro": false, "value.converter.schemas.enable=true": false,
	} {
		key, value, _ := strings.Cut(setting, "=")
		e := End{Plugin: &connectors.Plugin{}, resolved: map[string]string{key: value}}
		if e.WritesPlainCanal() != want {
			t.Errorf("%s: want %v", setting, want)
		}
	}
}
