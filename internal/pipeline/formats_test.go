package pipeline

import (
	"strings"
	"testing"
)

func TestStatusNamesFormatLosses(t *testing.T) {
	t.Parallel()
	for format, want := range map[string][2]bool{
		"": {}, "canal-json": {}, "AvroConverter": {true, false}, "protobuf": {true, false}, "json": {false, true},
		"debezium-json": {true, true},
	} {
		p := expanded(t, mustParse(t, minimal))
		p.Members[0].Config["value.converter"] = format
		notes := strings.Join(observation{Pipeline: p}.notes(nil), "\n")
		if [2]bool{strings.Contains(notes, "zero dates"), strings.Contains(notes, "has no types")} != want {
			t.Errorf("%q: %q", format, notes)
		}
	}
}
