package pipeline

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestRequestIDsAfterRestore(t *testing.T) {
	t.Parallel()
	var served uint64
	for range 2 { // each round begins with the same backup
		c := newMemoryCluster(t, stored.Running)
		if err := c.apply(maskedFile("new", "dw")); err != nil || c.requests()[0].ID <= served {
			t.Fatalf("%+v after the ID %d: %v", c.requests(), served, err)
		}
		served = c.requests()[0].ID
	}
	c := newMemoryClusterOf(t, mirrorFile("dw"), stored.Running) // a mirror needs no rest of the old source's log
	err := c.apply(strings.Replace(mirrorFile("dw"), "name: db", "name: other", 1))
	if err != nil || c.requests()[0].ID != 1 {
		t.Errorf("a new source has %+v: %v", c.requests(), err)
	}
}

// restoredBefore returns a cluster with the backup of a pipeline that has changed since.
func restoredBefore(t *testing.T, change func(latest *stored.Fingerprint)) *memoryCluster {
	c := newMemoryCluster(t, stored.Running)
	c.version = "1"
	fingerprint := func() stored.Fingerprint { return c.pipeline().Fingerprint(map[string]string{"f": "1"}) }
	latest := fingerprint()
	change(&latest)
	c.put(c.pipeline().AsOutdated(fingerprint(), latest))
	return c
}

func TestOutdatedPipelineWaitsForItsFile(t *testing.T) {
	t.Parallel()
	const source, sink = "db TARGET_STATE_RUNNING kept: ", "dw TARGET_STATE_RUNNING kept: "
	for name, test := range map[string]struct {
		change func(*stored.Fingerprint)
		want   []string
	}{
		"mask": {func(*stored.Fingerprint) {}, []string{source + "true", sink + "true"}},
		"sink": {
			func(f *stored.Fingerprint) { delete(f.Connectors, "p.dw.id") }, []string{source + "true", sink + "false"},
		},
		"source": {
			func(f *stored.Fingerprint) { delete(f.Connectors, "p.db.id") }, []string{source + "false", sink + "false"},
		},
		"deleted": {func(f *stored.Fingerprint) { f.Deleted = true }, []string{source + "false", sink + "false"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := restoredBefore(t, func(f *stored.Fingerprint) { f.Digest = "later"; test.change(f) })
			s, held := NewService(c), c.outcome()
			c.stopErr = errors.New("a task hangs")
			for i, err := range []error{
				c.apply(maskedFile("old", "dw")), s.Rollout.FinishChange(t.Context(), "p"), s.Rollout.Resume(t.Context(), "p"),
			} {
				if err == nil {
					t.Errorf("call %d has succeeded", i)
				}
			}
			c.require(held, "db TARGET_STATE_STOPPED")
			c.stopErr = nil
			if err := c.apply(maskedFile("old", "dw")); err != nil {
				t.Fatal(err)
			}
			c.require(append(test.want, "changing: false")...)
			if first := c.requests()[0]; first.Repair || first.For != "" {
				t.Errorf("not all copies are loaded: %+v", c.requests())
			}
		})
	}
}

func TestOutdatedPipelineWaitsForItsFunction(t *testing.T) {
	t.Parallel()
	c := restoredBefore(t, func(f *stored.Fingerprint) { f.Functions["f"] = "2" })
	if err := c.apply(maskedFile("old", "dw")); err == nil || !strings.Contains(err.Error(), "of function f") {
		t.Errorf("the file was applied with the backup's function: %v", err)
	}
	for _, c.version = range []string{"1", "other", "2"} {
		if err := NewService(c).Rollout.FinishChange(t.Context(), "p"); (err == nil) != (c.version == "2") {
			t.Errorf("version %s: %v", c.version, err)
		}
	}
	c.require(newMemoryCluster(t, stored.Running).outcome())
}
