package connect

import (
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
)

func TestProblemsOfPluginsKeepTheirKinds(t *testing.T) {
	t.Parallel()
	for _, want := range []configdef.Problem{
		configdef.Invalid("a.b", "x: y", "it is wrong"), configdef.Unusable("a.b", "x", "it is wrong"),
		configdef.Missing("a.b"),
		{Key: "a.b", Value: "x", Message: "a.b is a folder."},
		{Key: "a.b", Value: "x", Message: configdef.Invalid("c.d", "x", "it is wrong").Message},
	} {
		if got := decodeProblem(want.Key, want.Value, want.Message); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
