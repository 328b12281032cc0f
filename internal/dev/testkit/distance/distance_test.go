package distance

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"
)

func proxyFor(t *testing.T, handler http.HandlerFunc) (p *Proxy, get func()) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	p, err := Listen(server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p, func() {
		response, err := server.Client().Get("http://" + p.Addr())
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.Copy(io.Discard, response.Body)
		response.Body.Close()
	}
}

func TestSerialRequestsAreDelayedAndCounted(t *testing.T) {
	p, get := proxyFor(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 1<<20)) })
	get()
	p.Take()
	const delay = 10 * time.Millisecond
	p.SetDelay(delay)
	began := time.Now()
	for range 3 {
		get()
	}
	if took := time.Since(began); took < 3*delay {
		t.Errorf("three requests took only %v", took)
	}
	if got := p.Take(); got.Total != 3 || got.Serial != 3 || len(got.Samples) != 3 {
		t.Errorf("got %+v, want three serial round trips", got)
	}
}

func TestConcurrentRequestsAreOneSerialRoundTrip(t *testing.T) {
	const requests = 5
	var arrived, clients sync.WaitGroup
	arrived.Add(requests)
	p, get := proxyFor(t, func(http.ResponseWriter, *http.Request) {
		arrived.Done()
		arrived.Wait()
	})
	for range requests {
		clients.Go(get)
	}
	clients.Wait()
	if got := p.Take(); got.Total != requests || got.Serial != 1 {
		t.Errorf("got %+v, want %d round trips at once", got, requests)
	}
}
