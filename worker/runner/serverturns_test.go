package runner

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestServerTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turns serverTurns
		await := func(server string, want time.Duration) func() {
			t.Helper()
			began := time.Now()
			end, err := turns.await(t.Context(), server)
			if waited := time.Since(began); err != nil || waited != want {
				t.Fatalf("waited %v for %s (%v), want %v", waited, server, err, want)
			}
			return end
		}
		await("hanging", 0)()
		for range opensPerServer {
			await("hanging", 0)
		}
		await("other", 0)
		await("hanging", openTurnLimit)
	})
}
