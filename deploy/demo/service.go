package main

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// service is the slow shipping service that the function calls. It records the calls.
type service struct {
	*httptest.Server
	slow atomic.Bool // selects slowServiceDelay

	mu       sync.Mutex // guards all below
	keys     map[string]bool
	programs map[string]bool
	events   []event
	repeated int
}

func startService() *service {
	s := &service{keys: map[string]bool{}, programs: map[string]bool{}}
	s.Server = httptest.NewServer(http.HandlerFunc(s.serve))
	return s
}

func (s *service) serve(w http.ResponseWriter, r *http.Request) {
	var call struct {
		Op    string
		Order struct{ ID, Seq uint64 }
	}
	body, err := io.ReadAll(r.Body)
	if err := errors.Join(err, json.Unmarshal(body, &call)); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.mu.Lock()
	s.programs[r.Header.Get("Program")] = true
	if key := r.Header.Get("Idempotency-Key"); s.keys[key] {
		s.repeated++
	} else {
		s.keys[key] = true
		s.events = append(s.events, event{call.Order.ID, call.Order.Seq, call.Op == "delete", string(body)})
	}
	s.mu.Unlock()
	delay := serviceDelay
	if s.slow.Load() {
		delay = slowServiceDelay
	}
	time.Sleep(delay)
}

// callerCount returns the number of nodes that have called.
func (s *service) callerCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.programs)
}

// callCounts returns the numbers of calls with a new idempotency key, and with a known one.
func (s *service) callCounts() (served, repeated int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.events), s.repeated
}

// servedEvents returns the calls in the order of their arrival, without the repeated ones.
func (s *service) servedEvents() []event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.events)
}
