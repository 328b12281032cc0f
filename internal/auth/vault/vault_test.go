package vault

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit"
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
	return responseTo(r, w), nil
}

func responseTo(r *http.Request, w *httptest.ResponseRecorder) *http.Response {
	resp := w.Result()
	resp.Request = r
	return resp
}

// handler serves requests without a network.
type handler func(http.ResponseWriter, *http.Request)

func (h handler) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return responseTo(r, w), nil
}

func clientOf(t *testing.T, server http.RoundTripper) *client {
	t.Helper()
	c, err := newClient("https://vault.test/", &http.Client{Transport: server})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The variables of Vault's own programs do not replace the node's settings.
func TestEnvironmentHasNoEffect(t *testing.T) {
	for name, value := range map[string]string{
		"VAULT_ADDR": "https://other.test", "VAULT_AGENT_ADDR": "https://other.test", "VAULT_TOKEN": "other",
		"VAULT_NAMESPACE": "other", "VAULT_HEADERS": `{"Extra":"other"}`, "VAULT_WRAP_TTL": "5m",
		"VAULT_MAX_RETRIES": "3",
	} {
		t.Setenv(name, value)
	}
	var got []string
	c := clientOf(t, handler(func(w http.ResponseWriter, r *http.Request) {
		got = append(got, fmt.Sprint(r.URL, " ", r.Header))
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	c.namespace = "shop"
	if _, _, err := c.get("secret/data/shop", "password"); !connectors.IsRetriable(err) {
		t.Errorf("a sealed Vault: %v", err)
	}
	want := []string{"https://vault.test/v1/auth/token/renew-self map[X-Vault-Namespace:[shop] X-Vault-Request:[true]]"}
	if !slices.Equal(got, want) {
		t.Errorf("got the requests %q, want %q", got, want)
	}
}

func TestRedirectKeepsTokenOnItsHost(t *testing.T) {
	for host, wantToken := range map[string]bool{"vault.test:8201": true, "other.test": false} {
		c := clientOf(t, handler(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Host != host {
				http.Redirect(w, r, "https://"+host+r.URL.Path, http.StatusTemporaryRedirect)
				return
			}
			fmt.Fprintf(w, `{"data":{"headers":%q}}`, fmt.Sprint(r.Header))
		}))
		c.token = "hush"
		headers, _, err := c.get("secret/shop", "headers")
		if err != nil || strings.Contains(headers, "hush") != wantToken {
			t.Errorf("%s got %s: %v", host, headers, err)
		}
	}
}

func TestRealVault(t *testing.T) {
	addr := testkit.FreePort(t)
	testkit.Background(t, exec.CommandContext(t.Context(), testkit.Package(t, "vault")+"/bin/vault", "server", "-dev",
		"-dev-no-store-token", "-dev-root-token-id=root-hush", "-dev-listen-address="+addr))
	connect := func(token string) *client {
		c, err := newClient("http://"+addr, &http.Client{})
		if err != nil {
			t.Fatal(err)
		}
		c.token = token
		return c
	}
	admin := connect("").withToken("root-hush").KVv2("secret")
	for _, name := range []string{"shop", "deleted"} {
		testkit.Eventually(t, time.Minute, "a secret", func() error {
			_, err := admin.Put(t.Context(), name, map[string]any{"password": "s3cret", "port": 5432})
			return err
		})
	}
	if err := admin.Delete(t.Context(), "deleted"); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ token, path, key, value, problem string }{
		{"root-hush", "secret/data/shop", "password", "s3cret", ""},
		{"root-hush", "/secret/data/shop/", "port", "5432", ""},
		{"root-hush", "secret/data/shop", "user", "", `has no key "user"`},
		{"root-hush", "secret/shop", "password", "", "MOUNT/data/NAME"},
		{"root-hush", "secret/data/deleted", "password", "", "does not exist"},
		{"wrong-hush", "secret/data/shop", "password", "", "permission denied"},
	} {
		value, _, err := connect(c.token).get(c.path, c.key)
		if value != c.value || (err == nil) != (c.problem == "") || connectors.IsRetriable(err) {
			t.Errorf("%+v: got %q: %v", c, value, err)
		}
		if text := fmt.Sprint(err); !strings.Contains(text, c.problem) || strings.Contains(text, "hush") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestLeaseIsRenewedAndReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &leases{}
		c := clientOf(t, server)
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
