package planning

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestNewKeysAwaitTheUpgrade(t *testing.T) {
	t.Parallel()
	file := func(source, target string) string {
		return "{pipeline: p, sources: [{url: 'file:///in/*.csv', " + source + "}], " +
			"targets: [{url: 'postgres://u@db/b', config: {" + target + "}}]}"
	}
	plain, complete := file("", ""), file("complete: all", "")
	for _, c := range []struct {
		before, after string
		gated         bool
	}{
		{plain, plain, false},
		{plain, complete, true},
		{complete, complete, false},
		{plain, file("config: {record.decimal: ','}", ""), true},
		{plain, file("", "schema.installed: 'true'"), true},
		{plain, file("", "schema.installed: 'false'"), false},
	} {
		for _, upgraded := range []bool{false, true} {
			p := &planRun{Change: editOf(t, c.before, c.after), out: &api.PipelinePlan{}}
			p.checkKeysRelease(func() bool { return upgraded })
			if refused := Refusal(p.out) != nil; refused != (c.gated && !upgraded) {
				t.Errorf("%s, upgraded %t: %v", c.after, upgraded, p.out.Problems)
			}
		}
	}
}
