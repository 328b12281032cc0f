package testkit

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// DiskSnapshot stops a private database server, copies its data and starts it again. The returned function rolls the
// server back to that copy. kind and options are those of the call that has started the server.
func DiskSnapshot(t testing.TB, kind string, options ...string) (restore func()) {
	t.Helper()
	name, up := instanceArgs(t, kind, "", options)
	servers := func(args ...string) string {
		t.Helper()
		out, err := script(args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	whileDown := func(command string) {
		t.Helper()
		servers(kind, "down", "--instance", name)
		cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
		cmd.Dir = filepath.Dir(servers(kind, "log", "--instance", name))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		servers(up...)
	}
	whileDown("cp -a --sparse=always data snapshot")
	// A binlog records its creation in whole seconds. No real restore is as fast as this one can be.
	nextSecond := time.Now().Truncate(time.Second).Add(time.Second)
	return func() {
		time.Sleep(time.Until(nextSecond))
		whileDown("rm -r data && mv snapshot data")
	}
}
