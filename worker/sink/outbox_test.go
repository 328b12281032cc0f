package sink

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	_ "github.com/millrace/millrace/connectors/httpsink"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/worker/pipe"
)

// Nothing overtakes a record that ends the task, and a tolerated one repeats no other.
func TestSenderFollowsTolerance(t *testing.T) {
	open := func(context.Context) (pipe.Function, error) { return without{}, nil }
	scale := pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second}
	for cause, step := range map[string]*pipe.Options{"400": nil, "away": {Plan: pipe.Plan{Scale: scale, Open: open}}} {
		t.Run(cause, func(t *testing.T) {
			var mu sync.Mutex
			var accepted []string
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if strings.Contains(string(body), "3") {
					w.WriteHeader(http.StatusBadRequest)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				accepted = append(accepted, strings.Fields(strings.ReplaceAll(string(body), `"`, ""))...)
			}))
			defer server.Close()
			d, admin, in := bench(t)
			d.Config = map[string]string{"http.api.url": server.URL, "batch.format": "lines", "record.format": "value"}
			d.Settings.MaxRecords = 100
			await := func(want string) {
				testkit.Eventually(t, time.Minute, want, func() error {
					stored, err := admin.GroupOffsets(t.Context(), d.Settings.Group)
					mu.Lock()
					defer mu.Unlock()
					if got := fmt.Sprint(accepted, " at ", stored[in]); got != want {
						return fmt.Errorf("got %s", got)
					}
					return err
				})
			}
			plugin, _ := connectors.Lookup("http")
			if err := Run(t.Context(), d, plugin.NewSink(), decoder(t), step); !strings.Contains(fmt.Sprint(err), cause) {
				t.Fatal(err)
			}
			await("[0 1 2] at 3")
			d.Settings.Dead.TolerateAll = true
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			dec := decoder(t)
			running.Go(func() { _ = Run(t.Context(), d, plugin.NewSink(), dec, step) })
			await("[0 1 2 4] at 5")
		})
	}
}
