package clienttls

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/pki"
)

func TestUnreachableExplainsHandshakes(t *testing.T) {
	addr, authority := startServer(t)
	closed := httptest.NewServer(http.NotFoundHandler())
	closed.Close()
	keys := Keys{CA: "ssl.ca"}

	for _, c := range []struct {
		name, addr, host, authority string
		clockAhead                  time.Duration
		// want is empty if the connection must succeed.
		want string
	}{
		{name: "trusted", addr: addr, host: "db", authority: authority},
		{name: "unknown authority", addr: addr, host: "db", want: "is not trusted; set ssl.ca to"},
		{name: "other host", addr: addr, host: "other", authority: authority, want: "is for another host"},
		{name: "expired", addr: addr, host: "db", authority: authority, clockAhead: 48 * time.Hour, want: "is invalid"},
		{name: "closed port", addr: closed.Listener.Addr().String(), host: "db", want: "does not answer"},
	} {
		t.Run(c.name, func(t *testing.T) {
			config, err := keys.Database(c.host, "verify_identity", c.authority, "", "")
			if err != nil {
				t.Fatal(err)
			}
			config.Time = func() time.Time { return time.Now().Add(c.clockAhead) }
			conn, cause := (&tls.Dialer{Config: config}).DialContext(t.Context(), "tcp", c.addr)
			if cause == nil {
				_ = conn.Close()
				if c.want != "" {
					t.Fatalf("the connection succeeded, want an error with %q", c.want)
				}
				return
			}
			got := keys.Unreachable("the server", cause)
			if c.want == "" || !strings.Contains(got.Error(), c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if !errors.Is(got, cause) {
				t.Errorf("%q does not wrap its cause", got)
			}
		})
	}
}

// startServer starts a TLS server whose certificate is for the host "db". authority is the file of
// the certificate's issuer.
func startServer(t *testing.T) (addr, authority string) {
	t.Helper()
	dir := t.TempDir()
	ca, err := pki.New(dir, "private")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(dir, "server", "db")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), ca.File
}
