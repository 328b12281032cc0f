package rest_test

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/coordinator/rest"
	"github.com/millrace/millrace/internal/telemetry/loglevel"
	"github.com/millrace/millrace/internal/telemetry/logring"
	"github.com/millrace/millrace/internal/telemetry/obs"
)

// Headers beyond the size of docs/limits.md are refused before anything is done with the request.
func TestHeadersAreBounded(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	server := rest.New(l, rest.Options{
		Advertise: l.Addr().String(), Levels: loglevel.New(slog.LevelInfo), Logs: logring.New(),
		Logger: slog.New(slog.DiscardHandler), Metrics: obs.NewRegistry(), Ready: func() (string, bool) { return "", true },
	})
	go func() { ended <- server.Run(ctx) }()
	defer func() { cancel(); <-ended }()
	for size, refused := range map[int]bool{32 << 10: false, 128 << 10: true} {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+l.Addr().String()+"/health", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Long", strings.Repeat("x", size))
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = answer.Body.Close()
		if got := answer.StatusCode == http.StatusRequestHeaderFieldsTooLarge; got != refused {
			t.Errorf("%d bytes of headers: status %d", size, answer.StatusCode)
		}
	}
}
