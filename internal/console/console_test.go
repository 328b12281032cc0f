package console

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// The page and all that it names are there, with a policy that lets it load nothing from elsewhere.
func TestPageIsWhole(t *testing.T) {
	t.Parallel()
	ask := func(name string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		if !Serve(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/ui/"+name, nil), name) {
			t.Errorf("there is no %q", name)
		}
		if p := w.Header().Get("Content-Security-Policy"); !strings.HasPrefix(p, "default-src 'self'") {
			t.Errorf("%q has the policy %q", name, p)
		}
		return w
	}
	page := ask("").Body.String()
	named := regexp.MustCompile(`(?:href|src)="([a-z.]+)"`).FindAllStringSubmatch(page, -1)
	if len(named) != 3 {
		t.Errorf("the page names %q", named)
	}
	for _, m := range named {
		if w := ask(m[1]); w.Body.Len() == 0 || w.Header().Get("Content-Type") == "" {
			t.Errorf("%s is empty or has no type", m[1])
		}
	}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
	if Serve(httptest.NewRecorder(), r, "../go.mod") {
		t.Error("a file outside is served")
	}
}

// Browsers that have a file are not sent it again.
func TestUnchangedFilesAreNotSent(t *testing.T) {
	t.Parallel()
	first := httptest.NewRecorder()
	Serve(first, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/ui/console.js", nil), "console.js")
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/ui/console.js", nil)
	r.Header.Set("If-None-Match", first.Header().Get("ETag"))
	again := httptest.NewRecorder()
	if Serve(again, r, "console.js"); again.Code != http.StatusNotModified || again.Body.Len() != 0 {
		t.Errorf("status %d with %d bytes", again.Code, again.Body.Len())
	}
}

// A phone on a slow line gets the whole console at once.
func TestSize(t *testing.T) {
	t.Parallel()
	size := 0
	for _, f := range files() {
		size += len(f.packed)
	}
	if size > 150_000 {
		t.Errorf("the console has %d bytes, gzipped; at most 150,000 are allowed", size)
	}
}
