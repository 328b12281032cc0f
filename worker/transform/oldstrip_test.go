package transform

import (
	"context"
	"testing"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/convert"
	millrace "github.com/millrace/millrace/sdk/go"
	"github.com/millrace/millrace/worker/pipe"
)

func TestMappedOldValuesPassNoMaskOfNewRows(t *testing.T) {
	t.Parallel()
	first := rowMapping(t, convert.Config{}, "row", spec.OldRows, ".*")
	const old = `"m":"secret2","n":"1"`
	const onlyNew = `value.type == "DELETE" ? keep : {"value": value.with({"data": [value.data[0].change("m", "*")]})}`
	for _, c := range [][3]string{ // the mask, old, the result
		{onlyNew, old, `update {} [m n]`},
		{onlyNew, ``, `delete {id:1} []`},
		{`{"value": value.rows(r, r.change("m", "*"))}`, old, `update {id:1,m:*,n:1} [n]`},
	} {
		if got := oldRowsBehind(t, accountChange(c[1], ""), first, rowMapping(t, convert.Config{}, c[0])); got != c[2] {
			t.Errorf("%q: got %s", c, got)
		}
	}

	raw := keepingFunction(t, convert.Config{})
	if got := oldRowsBehind(t, accountChange("", ""), first, raw); got != `delete {id:1} []` {
		t.Errorf("a function of raw records: got %s", got)
	}
}

// keepingFunction returns a function of raw records that changes nothing.
func keepingFunction(t *testing.T, format convert.Config) pipe.Function {
	keep := func(_ context.Context, r millrace.Record) ([]millrace.Record, error) {
		return []millrace.Record{r}, nil
	}
	server, o := &millrace.Server{Function: millrace.Function{Name: "keep", Handle: keep}}, options(t, "")
	o.Command, o.Addresses, o.Converters = nil, []string{serveAt(t, server)}, format
	return opened(t, opener(o))
}
