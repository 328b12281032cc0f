package transform_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/format/smt"
)

// What is wrong with a function or mapping among a source's or sink's transforms is said with its key, where it stands included.
func TestStageConfig(t *testing.T) {
	t.Parallel()
	function := map[string]string{"transforms.f.type": "function", "transforms.f.function.name": "mask", "transforms.r.type": "RegexRouter", "transforms.r.regex": "a", "transforms.r.replacement": "b"}
	with := func(more ...string) map[string]string {
		out := maps.Clone(function)
		for i := 0; i < len(more); i += 2 {
			if out[more[i]] = more[i+1]; more[i+1] == "" {
				delete(out, more[i])
			}
		}
		return out
	}
	for name, x := range map[string]struct {
		given     map[string]string
		source    bool
		key, want string
	}{
		"last in a source":         {with("transforms", "r,f"), true, "", ""},
		"first in a sink":          {with("transforms", "f,r"), false, "", ""},
		"not last in a source":     {with("transforms", "f,r"), true, "transforms.f.type", "must be the last"},
		"not first in a sink":      {with("transforms", "r,f"), false, "transforms.f.type", "must be the first"},
		"no function":              {with("transforms", "f,r", "transforms.f.function.name", ""), false, "transforms.f.function.name", "Must configure one of"},
		"two ways":                 {with("transforms", "f,r", "transforms.f.function.command", "x"), false, "transforms.f.function.name", "mutually exclusive"},
		"a key that is mistyped":   {with("transforms", "f,r", "transforms.f.function.batch.timout.ms", "1"), false, "transforms.f.function.batch.timout.ms", "function.batch.timeout.ms"},
		"a mapping":                {with("transforms", "f,r", "transforms.f.type", "mapping", "transforms.f.function.name", "", "transforms.f.expression", "drop"), false, "", ""},
		"a mapping with a mistake": {with("transforms", "f,r", "transforms.f.type", "mapping", "transforms.f.function.name", "", "transforms.f.expression", "drp"), false, "transforms.f.expression", "drp"},
		"a predicate": {with("transforms", "f,r", "transforms.f.predicate", "p", "predicates", "p",
			"predicates.p.type", "RecordIsTombstone"), false, "transforms.f.predicate", "cannot have a predicate"},
	} {
		problems := smt.Check(x.given, x.source)
		switch {
		case x.want == "" && len(problems) > 0:
			t.Errorf("%s: %v", name, problems)
		case x.want != "" && (len(problems) == 0 || problems[0].Key != x.key || !strings.Contains(problems[0].Message, x.want)):
			t.Errorf("%s: %v, want %s: …%s…", name, problems, x.key, x.want)
		}
	}
	if got := smt.Stage(with("transforms", "f,r")); got["function.name"] != "mask" || smt.Stage(with("transforms", "r")) != nil {
		t.Errorf("%v", got)
	}
}
