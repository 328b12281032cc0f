package status

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

func TestStatusNamesFormatLosses(t *testing.T) {
	t.Parallel()
	for format, want := range map[string][2]bool{
		"": {}, "canal-json": {}, "AvroConverter": {true, false}, "protobuf": {true, false}, "json": {false, true},
		"debezium-json": {true, true},
	} {
		p := fixture.Expand(t, fixture.Parse(t, fixture.Minimal))
		p.Members[0].Config["value.converter"] = format
		notes := strings.Join(Observation{Pipeline: p}.Notes(nil), "\n")
		if [2]bool{strings.Contains(notes, "zero dates"), strings.Contains(notes, "has no types")} != want {
			t.Errorf("%q: %q", format, notes)
		}
	}
}
