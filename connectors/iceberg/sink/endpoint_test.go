package sink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/icebergendpoint"
)

// A node gets the keys from the program without their effects, so the endpoint must declare them
// all.
func TestEndpointFitsTheSpec(t *testing.T) {
	keys := spec.Keys()
	for i := range keys {
		keys[i].Rows = configdef.RowsUndeclared
	}
	if missing := configdef.New(keys...).Declare(icebergendpoint.RowEffects...).Undeclared(); len(missing) > 0 {
		t.Errorf("add these keys to icebergendpoint.RowEffects: %v", missing)
	}
	e := connectors.EndpointOf(Plugin.Class)
	for _, scheme := range e.Schemes {
		a := &connectors.Address{Scheme: scheme, User: "client", Host: "catalog", Path: "lake"}
		config := e.Target.Config(connectors.TargetRequest{Address: a, ShardColumn: "s"})
		if problems := spec.Unknown(config); len(problems) > 0 {
			t.Errorf("%s: %v", scheme.Name, problems)
		}
	}
}
