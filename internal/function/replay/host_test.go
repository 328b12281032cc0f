package replay

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestChooseHost(t *testing.T) {
	member := func(name, topic, function string) *host {
		config := map[string]string{"topics": topic, "function.name": function}
		return &host{ConnectorInfo: &api.ConnectorInfo{Name: name, Config: config}, pipeline: "p"}
	}
	members := []*host{
		member("mask", "raw", ""), member("ship", "masked", "ship"), member("a", "raw", "twice"), member("b", "raw", "twice"),
	}
	for _, c := range [][3]string{
		{"ship", "", "host ship"},
		{"ship", "masked", "host ship"},
		{"ship", "raw", "use --connector ship --topic masked"},
		{"twice", "raw", "several connectors"},
		{"ship", "plain", "no host"},
		{"unused", "raw", "no host"},
	} {
		got := "no host"
		if h, err := chooseHost(usersOf(members, c[0], c[1]), c[1]); err != nil {
			got = err.Error()
		} else if h != nil {
			got = "host " + h.Name
		}
		if !strings.Contains(got, c[2]) {
			t.Errorf("%q: got %s", c, got)
		}
	}
}
