package coordinator

import (
	"log/slog"
	"testing"
)

// A node serves REST before its coordinator runs.
func TestInfoBeforeRun(t *testing.T) {
	c, err := New(Options{NodeID: "a", DataDir: t.TempDir(), ListenAddr: "127.0.0.1:0", Logger: slog.Default()})
	if err != nil {
		t.Fatal(err)
	}
	if info := c.Info(); info.GetSelf().GetId() != "a" || info.GetLeaderId() != "" {
		t.Errorf("got %v, want node a without a leader", info)
	}
}
