package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestDeployKeepsSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "f"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	deployed := make(chan api.DeployedVersion, 1)
	deployed <- api.DeployedVersion{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v := <-deployed
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/functions/") {
			v = api.DeployedVersion{Version: "1"}
			_ = json.NewDecoder(r.Body).Decode(&v)
		}
		deployed <- v
		scale := &api.FunctionScale{Min: new(1), Max: new(1)}
		_ = json.NewEncoder(w).Encode(api.Function{Current: "1", Versions: []api.DeployedVersion{v}, Scale: scale})
	}))
	defer server.Close()
	for _, step := range []struct{ flags, settings, printed string }{
		{"--dir DIR --command run --config a=secret --env B=1", "true [command:run config.a:secret env.B:1]", ""},
		{"--dir DIR", "true [command:run config.a:secret env.B:1]", "kept: command, config.a, env.B"},
		{"--config a=2 --unset env.B", "true [command:run config.a:2]", "changed: config.a\n  removed: env.B"},
		{"--unset a", "true [command:run config.a:2]", "it has: command, config.a"},
		{"--address f:1 --tls", "false [address:f:1 config.a:2 tls:true]", "removed: command"},
		{"--file DIR/f", "true [command:./f config.a:2]", "removed: address, tls"},
		{"--command other --reset", "false [command:other]", "removed: config.a"},
	} {
		var out bytes.Buffer
		Main(strings.Fields("function deploy f --url "+server.URL+" "+strings.ReplaceAll(step.flags, "DIR", dir)),
			nil, &out, &out)
		v := <-deployed
		deployed <- v
		got := strings.NewReplacer("function.", "", "map", "").Replace(fmt.Sprint(v.Code != nil, v.Settings))
		if text := out.String(); got != step.settings || !strings.Contains(text, step.printed) ||
			strings.Contains(text, "secret") {
			t.Fatalf("%s: deployed %s, and printed:\n%s", step.flags, got, text)
		}
	}
}

func TestDeployKeepsHandler(t *testing.T) {
	t.Parallel()
	d, in := deployment{dir: "."}, api.DeployFunction{Settings: map[string]string{}, Code: &api.FunctionCode{}}
	err := d.inherit(&in, &api.DeployedVersion{Code: &api.FunctionCode{}, Settings: map[string]string{
		commandSetting: "python3 -m millrace.handler index.run", "function.event": "fc-dts",
		"function.runtime": "platform=linux/amd64,python=3.11",
	}})
	if err != nil || d.handler != "index.run" || settingNames(in.Settings) != "event" {
		t.Errorf("handler %q with %v: %v", d.handler, in.Settings, err)
	}
}
