package connect

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/config"
)

func TestCheckMember(t *testing.T) {
	t.Parallel()
	const brokers = icebergClient + "bootstrap.servers"
	for _, x := range []struct {
		config map[string]string
		wrong  string
	}{
		{map[string]string{}, brokers},
		{map[string]string{brokers: "b"}, ""},
		{map[string]string{brokers: "b", icebergGroup: "connect-x"}, ""},
		{map[string]string{brokers: "b", icebergGroup: "g"}, icebergGroup},
		{map[string]string{brokers: "b", config.GroupOverride: "g"}, icebergGroup},
		{map[string]string{brokers: "b", config.GroupOverride: "g", icebergGroup: "g"}, ""},
	} {
		x.config["name"], x.config["connector.class"] = "x", Prefix+icebergSink
		var keys []string
		for _, p := range checkMember(x.config) {
			keys = append(keys, p.Key)
		}
		if got := strings.Join(keys, ","); got != x.wrong {
			t.Errorf("%v: problems with %q, want %q", x.config, got, x.wrong)
		}
	}
}
