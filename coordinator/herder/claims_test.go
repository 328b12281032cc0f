package herder

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A change of offsets begins only after a renewal has ended; otherwise the renewal could write the old offsets back.
func TestChangeWaitsForRenewal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c claims
		if !c.forRenewal("a") {
			t.Fatal("the connector is not free")
		}
		time.AfterFunc(time.Second, func() { c.release("a") })
		began := time.Now()
		if err := c.forChange(t.Context(), "a"); err != nil || time.Since(began) != time.Second {
			t.Fatalf("after %v: %v; want nil after 1s", time.Since(began), err)
		}
		if c.forRenewal("a") {
			t.Error("a renewal began during the change")
		}
		err := c.free(t.Context(), "a")
		if err == nil || !strings.HasSuffix(err.Error(), "being changed") || time.Since(began) != time.Second {
			t.Errorf("after %v: %v; want a refusal at once", time.Since(began), err)
		}
	})
}

func TestRequestGivesUpOnSlowRenewal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c claims
		c.forRenewal("a")
		began := time.Now()
		if err := c.free(t.Context(), "b"); err != nil {
			t.Errorf("another connector: %v", err)
		}
		err := c.free(t.Context(), "a")
		if err == nil || !strings.Contains(err.Error(), "being renewed") || time.Since(began) != renewalWait {
			t.Errorf("after %v: %v; want a refusal after %v", time.Since(began), err, renewalWait)
		}
	})
}
