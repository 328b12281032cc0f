package systest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Connectors whose config does not hold any more on their node, as after a restart without a secret that it names, take up a config that does, and one that is
// stopped and resumed plans its tasks anew.
func TestMendedConfig(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	f, c := nodes(t, 1, "--brokers", embeddedBroker(t))
	dir := t.TempDir()
	secrets := filepath.Join(dir, "secrets.properties")
	mend := func() {
		t.Helper()
		if err := os.WriteFile(secrets, []byte("path="+dir+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mend()
	config := map[string]string{"connector.class": "file", "topics": "rows", "value.converter": "bytes", "file.path": "${file:" + secrets + ":path}"}
	names := []string{"changed", "resumed"}
	for _, name := range names {
		create(ctx, t, c, name, config)
	}
	running(ctx, t, c)

	n := f.Nodes[0]
	if err := n.Stop(30 * time.Second); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(secrets); err != nil {
		t.Fatal(err)
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if err := n.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	are := func(name, state string) {
		t.Helper()
		testkit.Eventually(t, 30*time.Second, name+" and its task are "+state, func() error {
			s, err := c.Status(ctx, name)
			if err == nil && (s.Connector.State != state || len(s.Tasks) != 1 || s.Tasks[0].State != state) {
				err = fmt.Errorf("%+v", s)
			}
			return err
		})
	}
	for _, name := range names {
		are(name, "FAILED")
	}

	config = maps.Clone(config)
	config["file.path"] = dir
	if _, err := c.PutConfig(ctx, "changed", config); err != nil {
		t.Fatal(err)
	}
	are("changed", "RUNNING")

	if err := c.Stop(ctx, "resumed"); err != nil {
		t.Fatal(err)
	}
	mend()
	if err := c.Resume(ctx, "resumed"); err != nil {
		t.Fatal(err)
	}
	are("resumed", "RUNNING")
}
