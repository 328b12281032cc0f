package rest_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/coordinator/rest"
	"github.com/millrace/millrace/internal/telemetry/loglevel"
	"github.com/millrace/millrace/internal/telemetry/logring"
	"github.com/millrace/millrace/internal/telemetry/obs"
)

// A follower knows the old leader for a moment after that was killed, or its machine has lost its power. Who asks meanwhile gets the next leader's answer; what would
// change something is refused with what clients take for a reason to try again.
func TestLeaderIsGone(t *testing.T) {
	t.Parallel()
	next := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `["a"]`) }))
	t.Cleanup(next.Close)
	for name, silent := range map[string]bool{"killed": false, "silent": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old, err := net.Listen("tcp", "127.0.0.1:0") // nobody accepts, nobody answers
			if err != nil {
				t.Fatal(err)
			}
			defer old.Close()
			if !silent {
				_ = old.Close()
			}
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			for method, want := range map[string]int{http.MethodGet: http.StatusOK, http.MethodPost: http.StatusConflict} {
				began := sync.OnceValue(time.Now) // at the first question: building the server can take longer than 300 ms
				h := rest.New(l, rest.Options{
					Advertise: "example.com:80", // as httptest has it
					Leader: func(context.Context) (string, bool) {
						if time.Since(began()) < 300*time.Millisecond {
							return old.Addr().String(), false
						}
						return next.Listener.Addr().String(), false
					},
					Levels: loglevel.New(slog.LevelInfo), Logs: logring.New(), Logger: slog.New(slog.DiscardHandler), Metrics: obs.NewRegistry(),
				}).Handler()
				r, w := httptest.NewRequestWithContext(t.Context(), method, "/connectors", strings.NewReader("{}")), httptest.NewRecorder()
				if method == http.MethodGet {
					r.Body, r.ContentLength = http.NoBody, 0
				}
				h.ServeHTTP(w, r)
				if took := time.Since(began()); w.Code != want || took > 4*time.Second {
					t.Errorf("%s: %d %s after %v", method, w.Code, w.Body, took)
				}
			}
		})
	}
}
