package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestReplayWithUnknownOutcome(t *testing.T) {
	for status, isUnknown := range map[int]bool{
		http.StatusInternalServerError: true, http.StatusServiceUnavailable: true, http.StatusConflict: false,
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		var out strings.Builder
		code := Main([]string{"pipeline", "replay", "p", "h", "--since", "1h", "--url", node.URL}, nil, &out, &out)
		node.Close()
		if code == 0 || strings.Contains(out.String(), "may have begun") != isUnknown {
			t.Errorf("status %d gives the exit code %d and %s", status, code, &out)
		}
	}
}
