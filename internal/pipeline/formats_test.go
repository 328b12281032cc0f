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

func TestSinksGetExactSchemas(t *testing.T) {
	t.Parallel()
	const key, step = "value.converter.exact.schemas.enable", "{mapping: 'row.id > 1'}"
	file := func(steps, more string) string {
		return "{pipeline: p, sources: [{url: 'postgres://u@db/a', config: {value.converter: protobuf}}], targets: [" +
			"{name: t, url: 'postgres://u@copy/b', config: {value.converter: protobuf}, steps: [" + steps + "]}]" + more + "}"
	}
	for _, c := range []struct {
		name, before, after, want string
		isReleased                bool
	}{
		{"new sink", step, step, "true", false},
		{"released sink", "", "", "", true},
		{"released sink with a step", step, step, "", true},
		{"first step of a released sink", "", step, "true", true},
	} {
		old := healing(t, file(c.before, ""))
		if c.isReleased {
			delete(old.End("t").Config, key)
		}
		spec := mustParse(t, file(c.after, ", verify: {every: 2h}"))
		edit, err := NewService(storedOnly{stored: old}).prepare(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		sink := edit.next.End("t")
		if got := sink.Config[key]; got != c.want {
			t.Errorf("%s: %s is %q, want %q", c.name, key, got, c.want)
		}
		if c.before == c.after && edit.isNew(sink) {
			t.Errorf("%s: an unrelated edit replaces the sink", c.name)
		}
	}
}
