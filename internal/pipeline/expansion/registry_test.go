package expansion_test

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
)

// An endpoint writes some keys as text, and the connector would refuse one that it lacks.
func TestEndpointsSetOnlyDeclaredKeys(t *testing.T) {
	t.Parallel()
	for _, e := range connectors.Endpoints() {
		p, linked := connectors.Lookup(e.Class)
		if !linked {
			continue
		}
		file := fixture.Edited("postgres://loader@dw/warehouse", e.Example)
		if e.Source != nil {
			file = fixture.Edited("mysql://cdc:s3cret@db/shop", e.Example)
		}
		for _, m := range fixture.Expand(t, fixture.Parse(t, file+"shard_column: s")).Members {
			if m.Config[config.ConnectorClass] != e.Class {
				continue
			}
			for _, param := range e.Params {
				if param.Key != "" {
					m.Config[param.Key] = ""
				}
			}
			if problems := config.Full(p).Unknown(m.Config); len(problems) > 0 {
				t.Errorf("%s: %v", e.Example, problems)
			}
		}
	}
}
