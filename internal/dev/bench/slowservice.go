package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

// slowService answers each request after a wait, and counts the requests.
type slowService struct {
	*httptest.Server
	load slowLoad

	mu                   sync.Mutex // guards: the rest
	begun, done, maxOpen int
	// openTime sums the time of all calls up to countedAt.
	openTime  time.Duration
	countedAt time.Time
}

// throughput describes the calls of a measured time.
type throughput struct{ perSecond, meanInFlight float64 }

// countOpenTime needs mu, and must precede each change of the open calls.
func (s *slowService) countOpenTime() {
	now := time.Now()
	s.openTime += time.Duration(s.begun-s.done) * now.Sub(s.countedAt)
	s.countedAt = now
}

func (s *slowService) totalOpenTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countOpenTime()
	return s.openTime
}

func newSlowService(load slowLoad) *slowService {
	s := &slowService{load: load, countedAt: time.Now()}
	s.Server = httptest.NewServer(http.HandlerFunc(s.answer))
	return s
}

func (s *slowService) close() {
	_ = s.Config.Close() // it does not wait for hanging calls
}

func (s *slowService) answer(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	wait := s.load.wait
	s.mu.Lock()
	s.countOpenTime()
	s.begun++
	s.maxOpen = max(s.maxOpen, s.begun-s.done)
	if s.begun%100 == 0 {
		wait = max(wait, s.load.tail)
	}
	s.mu.Unlock()
	_ = backoff.Sleep(r.Context(), wait)
	s.mu.Lock()
	s.countOpenTime()
	s.done++
	s.mu.Unlock()
	_, _ = io.WriteString(w, "1")
}

func (s *slowService) counts() (begun, done, maxOpen int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.begun, s.done, s.maxOpen
}

// rate returns the throughput after the load's warm-up. It measures for the given time, or until
// nine tenths of the expected calls are done.
func (s *slowService) rate(ctx context.Context, length time.Duration, expected int) (t throughput, _ error) {
	if _, err := timeUntil(ctx, func() (bool, error) {
		begun, _, _ := s.counts()
		return begun > 0, nil
	}); err != nil {
		return t, err
	}
	if err := backoff.Sleep(ctx, s.load.warmUp); err != nil {
		return t, err
	}
	_, first, _ := s.counts()
	if first >= expected/2 {
		return t, errors.New("the warm-up has used half of the backlog: raise -slow-seconds")
	}
	last, began, openBefore := first, time.Now(), s.totalOpenTime()
	took, err := timeUntil(ctx, func() (bool, error) {
		_, last, _ = s.counts()
		return time.Since(began) >= length || last >= expected/10*9, nil
	})
	return throughput{float64(last-first) / took, (s.totalOpenTime() - openBefore).Seconds() / took}, err
}

// timeUntil returns the seconds until a condition holds.
func timeUntil(ctx context.Context, holds func() (bool, error)) (float64, error) {
	for began := time.Now(); ; {
		if ok, err := holds(); ok || err != nil {
			return time.Since(began).Seconds(), err
		}
		if err := backoff.Sleep(ctx, 25*time.Millisecond); err != nil {
			return 0, err
		}
	}
}
