package expansion_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

func TestStepsThatTransformOldRows(t *testing.T) {
	t.Parallel()
	const mask, hook = `{mapping: 'row.without("a")'}`, "  - {name: h, url: 'http://h', tables: [orders]"
	const inSource = "source transforms.step1.old.rows"
	const own, inSink = "step transform.old.rows orders", ",target transforms.step2.old.rows"
	for text, want := range map[string]string{
		"steps: [" + mask + ", " + mask + "]":                 "",
		"steps: [{function: f}]":                              "",
		"steps: [" + mask + ", {function: f}]":                inSource,
		"steps: [" + mask + `, {mapping: '"b" in changed'}]`:  inSource,
		hook + "}\nsteps: [" + mask + "]":                     inSource + " orders",
		hook + ", steps: [{function: f}, " + mask + "]}":      own + inSink,
		hook + "}\nsteps: [{sum: {table: orders, by: [id]}}]": own,
	} {
		var got []string
		for _, m := range fixture.Expand(t, fixture.Parse(t, fixture.Minimal+text)).Members {
			for key, tables := range m.Config {
				if !strings.HasSuffix(key, "old.rows") {
					continue
				}
				if tables == definition.AnyOf("orders") {
					key += " orders"
				}
				got = append(got, m.Role+" "+key)
			}
		}
		slices.Sort(got)
		if strings.Join(got, ",") != want {
			t.Errorf("%s: got %q, want %s", text, got, want)
		}
	}
}
