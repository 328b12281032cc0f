package status

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

func TestListedExamplesAreValid(t *testing.T) {
	t.Parallel()
	systems := definition.Systems()
	for _, s := range systems.Sources {
		fixture.Parse(t, fixture.Edited("mysql://cdc:s3cret@db/shop", s.Example))
	}
	for _, s := range systems.Targets {
		fixture.Parse(t, fixture.Edited("postgres://loader@dw/warehouse", s.Example))
	}
	if source, target := systems.Sources[0].Scheme, systems.Targets[0].Scheme; source != "mysql" || target != "postgres" {
		t.Errorf("the console preselects %s and %s", source, target)
	}
}
