package searchsink

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A rebuild removes the remains of an interrupted one, but never the only index.
func TestRebuildAfterInterruption(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix, ctx := s.Prefix(t), t.Context()
		name := prefix + "x"
		k, tab := open(t, s, prefix, "schema.evolution", "evolve"), table("x", "id int")
		if err := k.editor.Ensure(ctx, name, &record.ChangeEvent{Table: tab}); err != nil {
			t.Fatal(err)
		}
		mustPut(t, k, at(0, record.OpCreate, tab, record.Int(1)))
		for _, remains := range []string{name + "__millrace1", name + "__millrace1/_alias/" + name + "__millrace2"} {
			mustCall(t, s, http.MethodPut, "/"+remains, "")
			before, err := k.server.readIndex(ctx, name)
			if err != nil {
				t.Fatal(err)
			}
			if err := k.editor.rebuild(ctx, before, name, func(source) {}); err != nil {
				t.Fatalf("with the remains %s: %v", remains, err)
			}
			// This attempt has read the index before the server applied the swap.
			if err := k.editor.rebuild(ctx, before, name, func(source) {}); !connectors.IsRetriable(err) {
				t.Errorf("a rebuild of a replaced index: got %v, want a retriable error", err)
			}
			checkContents(t, s, name, map[string]string{"1": `{"id":1}`})
		}
	})
}

// delayingProxy answers the first swap of indexes with a timeout, and sends it to the server before
// the next search.
type delayingProxy struct {
	t      *testing.T
	server testkit.SearchServer

	mu          sync.Mutex
	swap        string
	isDelivered bool
}

func (p *delayingProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(strings.NewReader(string(body)))
	switch {
	case p.swap == "" && strings.Contains(string(body), "remove_index"):
		p.swap = string(body)
		w.WriteHeader(http.StatusGatewayTimeout)
		return
	case p.swap != "" && !p.isDelivered && strings.Contains(r.URL.Path, "_search"):
		p.isDelivered = true
		mustCall(p.t, p.server, http.MethodPost, "/_aliases", p.swap)
	}
	httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.server.Addr()}).ServeHTTP(w, r)
}

// The swap of one attempt arrives while the next attempt reads the index.
func TestRebuildWithDelayedSwap(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix, ctx := s.Prefix(t), t.Context()
		name := prefix + "x"
		proxy := &delayingProxy{t: t, server: s}
		front := httptest.NewServer(proxy)
		defer front.Close()
		k, tab := open(t, s, prefix, "schema.evolution", "evolve", keyURL, front.URL), table("x", "id int")
		if err := k.editor.Ensure(ctx, name, &record.ChangeEvent{Table: tab}); err != nil {
			t.Fatal(err)
		}
		mustPut(t, k, at(0, record.OpCreate, tab, record.Int(1)), at(1, record.OpCreate, tab, record.Int(2)))

		k.editor.event = &record.Record{Topic: "t", Offset: 2}
		for attempt := 1; attempt <= 2; attempt++ {
			if err := k.editor.RenameColumn(ctx, name, "id", "no"); !connectors.IsRetriable(err) {
				t.Errorf("attempt %d: got %v, want a retriable error", attempt, err)
			}
		}
		want := map[string]string{"1": `{"no":1}`, "2": `{"no":2}`}
		checkContents(t, s, name, want)
		if err := k.editor.RenameColumn(ctx, name, "id", "no"); err != nil {
			t.Fatal(err)
		}
		checkContents(t, s, name, want)
	})
}
