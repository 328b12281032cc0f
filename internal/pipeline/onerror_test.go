package pipeline

import (
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

func TestReleasedNamesOfOnErrorGiveTheSameConnectors(t *testing.T) {
	t.Parallel()
	const file = `{pipeline: p, sources: [{url: 'postgres://u@db/a'}], steps: [{mapping: row, on_error: X}],
		targets: [{name: f, function: f, on_error: X}, {name: h, url: 'http://h/', on_error: X}]}`
	configsWith := func(value string) map[string]map[string]string {
		configs := map[string]map[string]string{}
		for _, m := range fixture.Healing(t, strings.ReplaceAll(file, "X", value)).Members {
			configs[m.Name] = m.Config
		}
		return configs
	}
	for released, current := range map[string]string{"wait": "suspend-table", "park": "suspend-row"} {
		if old, next := configsWith(released), configsWith(current); !reflect.DeepEqual(old, next) {
			t.Errorf("%s gives %v, and %s gives %v", released, old, current, next)
		}
	}
	if reflect.DeepEqual(configsWith("suspend-table"), configsWith("suspend-row")) {
		t.Error("on_error has no effect")
	}
}
