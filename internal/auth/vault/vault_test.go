package vault

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/config"
)

// leases imitates a role with a lifetime of 90 seconds and a maximum of 5 minutes. System tests use the real Vault.
type leases struct {
	issued int
	born   time.Time
	sealed bool
}

func (l *leases) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if l.sealed {
		w.WriteHeader(http.StatusServiceUnavailable)
	} else if r.Method == http.MethodGet {
		l.issued, l.born = l.issued+1, time.Now()
	}
	fmt.Fprintf(w, `{"lease_id":"a","renewable":true,"lease_duration":%d,"data":{"username":"%d","password":"%[2]d"}}`,
		min(90, 300-int(time.Since(l.born).Seconds())), l.issued)
	return w.Result(), nil
}

func TestLeaseIsRenewedAndReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &leases{}
		c := &client{http: &http.Client{Transport: server}, secrets: map[string]*secret{}}
		config.RegisterLeasing("vault", c.get)
		given := map[string]string{"login": "${vault:creds:username}/${vault:creds:password}"}
		expect := func(want string) map[string]string {
			t.Helper()
			resolved, problems := config.Resolve(given)
			if resolved["login"] != want {
				t.Fatalf("got %v, want %s: %v", resolved, want, problems)
			}
			return resolved
		}
		began := time.Now()
		restart := config.WatchSecrets(given, expect("1/1"), slog.New(slog.DiscardHandler))(t.Context())
		if age := time.Since(began); !restart || age < 3*time.Minute || age > 270*time.Second {
			t.Errorf("restart is %v after %v", restart, age)
		}
		server.sealed = true
		time.Sleep(time.Minute)
		expect("2/2")
		time.Sleep(time.Minute)
		expect("/")
		if !config.ProviderOutage(given) {
			t.Error("a task would not retry")
		}
	})
}
