package revision_test

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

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
		old := fixture.Healing(t, file(c.before, ""))
		if c.isReleased {
			delete(old.End("t").Config, key)
		}
		spec := fixture.Parse(t, file(c.after, ", verify: {every: 2h}"))
		edit, err := revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Prepare(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		sink := edit.Next.End("t")
		if got := sink.Config[key]; got != c.want {
			t.Errorf("%s: %s is %q, want %q", c.name, key, got, c.want)
		}
		if c.before == c.after && edit.IsNew(sink) {
			t.Errorf("%s: an unrelated edit replaces the sink", c.name)
		}
	}
}
