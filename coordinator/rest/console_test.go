package rest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Only origins that are named, and that may send changes, may show the console in a frame.
func TestFrameAncestors(t *testing.T) {
	t.Parallel()
	const portal = "https://portal.example.com:8443"
	changes := []string{"GET", "POST"}
	for _, c := range []struct {
		cors CORS
		want string
	}{
		{CORS{Methods: changes}, "'self'"},
		{CORS{Origins: []string{portal}, Methods: changes}, "'self' " + portal},
		{CORS{Origins: []string{portal}, Methods: []string{"GET"}}, "'self'"},
		{CORS{Origins: []string{"*", "https://*", "https://a; script-src *"}, Methods: changes}, "'self'"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/ui/", nil)
		consolePage(&Server{opts: Options{CORS: c.cors}}, w, r)
		if _, got, _ := strings.Cut(w.Header().Get("Content-Security-Policy"), "frame-ancestors "); got != c.want {
			t.Errorf("%+v: the ancestors are %q, want %q", c.cors, got, c.want)
		}
	}
}
