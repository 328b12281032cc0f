package planning

import (
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/wording"
)

func TestConnectionProblemsGetNoSecondCheck(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"postgres://u:secret@db/shop", "mysql://u:secret@db/shop"} {
		spec := fixture.Parse(t, "{pipeline: p, sources: [{url: '"+url+"'}], targets: [{url: 'postgres://u@dw/shop'}]}")
		v := wording.NewVocabulary(spec, fixture.Expand(t, spec).Members[0])
		for key, want := range map[string]bool{
			"database.hostname": true, "database.password": true, "database.user": false, "table.include.list": false,
		} {
			if got := isConnectionProblem(v, []configdef.Problem{{Key: key}}); got != want {
				t.Errorf("%s, a problem of %s: got %t, want %t", url, key, got, want)
			}
		}
	}
}
