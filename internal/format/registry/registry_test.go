package registry

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
)

// Only what the registry says of a schema is an error of the record: with errors.tolerance=all everything else would be passed over, too.
func TestWhoIsToBlame(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status       int
		body         string
		record       bool
		says, doesnt string
	}{
		"a login that is refused":      {401, `{"error_code":401,"message":"Unauthorized"}`, false, "basic.auth.user.info", ""},
		"one that may not write":       {403, `{"error_code":40301,"message":"User is denied operation Write"}`, false, "denied operation Write", ""},
		"a login, by a proxy":          {401, "<html>", false, "basic.auth.user.info", ""},
		"a proxy that knows no path":   {404, "<html>404 Not Found</html>", false, "schema.registry.url", ""},
		"a proxy that speaks JSON":     {404, `{"message":"no Route matched with those values"}`, false, "schema.registry.url", ""},
		"a page to log in":             {200, "<html>", false, "schema.registry.url", ""},
		"a registry that is not ready": {503, "", false, "Service Unavailable", ""},
		"no such schema":               {404, `{"error_code":40403,"message":"Schema not found"}`, true, "Schema not found", "schema.registry.url"},
		"an incompatible schema":       {409, `{"error_code":409,"message":"incompatible"}`, true, "incompatible", "schema.registry.url"},
		"an invalid one":               {422, `{"error_code":42201,"message":"Invalid schema"}`, true, "Invalid schema", "schema.registry.url"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		t.Cleanup(s.Close)
		client := New(Options{URLs: []string{s.URL}})
		_, registered := client.Register(t.Context(), "orders-value", Schema{Type: "AVRO", Text: `"string"`})
		_, got := client.Get(t.Context(), 1)
		for _, err := range []error{registered, got} {
			if err == nil || connectors.IsRetriable(err) == c.record || !strings.Contains(err.Error(), c.says) || c.doesnt != "" && strings.Contains(err.Error(), c.doesnt) {
				t.Errorf("%s: retriable %t: %v", name, connectors.IsRetriable(err), err)
			}
		}
	}
}

// A node that is not ready passes the request on to the next. The library does so only after a
// network error.
func TestNextNodeAnswers(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "key" || password != "hush" {
			w.WriteHeader(http.StatusUnauthorized)
		} else if r.URL.EscapedPath() != "/ready/subjects/shop%2Forders/versions" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, `{"id":7}`)
	}))
	base := "http://key:hush@" + s.Listener.Addr().String()
	client := New(Options{URLs: []string{base + "/starting", base + "/ready/"}, User: "other"})
	id, err := client.Register(t.Context(), "shop/orders", Schema{Type: "AVRO", Text: `"string"`})
	if id != 7 || err != nil {
		t.Errorf("got the id %d: %v", id, err)
	}
	s.Close()
	_, err = client.Get(t.Context(), id)
	if !connectors.IsRetriable(err) || strings.Contains(err.Error(), "key") || strings.Contains(err.Error(), "hush") {
		t.Errorf("without a registry: %v", err)
	}
}
