package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/network/backoff"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

// Bounds of what a shadow keeps (I8).
const (
	shadowBatches  = 64
	shadowFields   = 100
	shadowSamples  = 20
	samplesOfField = 3
	otherFields    = "(other fields)"
)

// shadow runs another version on what the task has done, and compares. The task hands it batches that are committed, without waiting: what does not fit
// into its queue is not compared, and counted.
//
//	writer, after a commit ──► queue (bounded in batches and bytes) ──► goroutine: instance of the version, comparison, tally
type shadow struct {
	plan  Plan
	began int64
	max   int64 // bytes in the queue
	log   *slog.Logger
	// hidesValues leaves the values out of the samples of differences, because they may be protected (I11).
	hidesValues bool

	queue chan *batch
	bytes atomic.Int64

	mu      sync.Mutex // guards: the rest
	equal   uint64
	differs uint64
	skipped uint64
	fields  map[string]uint64
	samples []*clusterv1.ShadowSample
	why     error
}

func newShadow(plan Plan, began, limit int64, log *slog.Logger) *shadow {
	return &shadow{plan: plan, began: began, max: limit, log: log, queue: make(chan *batch, shadowBatches), fields: map[string]uint64{}}
}

// offer hands a batch over if there is room for it. It never waits.
func (s *shadow) offer(b *batch) {
	size := int64(b.size)
	if s.bytes.Add(size) <= s.max || s.bytes.Load() == size { // one that is larger than all goes alone
		select {
		case s.queue <- b:
			return
		default:
		}
	}
	s.bytes.Add(-size)
	s.skip(len(b.in))
}

func (s *shadow) skip(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.skipped += uint64(n)
}

// run compares until ctx ends. A version that can't be started, or ends for good, is tried again later; what comes meanwhile is skipped.
func (s *shadow) run(ctx context.Context) error {
	for attempt := 0; ; attempt++ {
		began := time.Now()
		err := s.compare(ctx)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it was told to end, and what was under way broke off
		}
		if time.Since(began) > switchAgainMax {
			attempt = 0
		}
		wait := backoff.Policy{Min: switchAgain, Max: switchAgainMax}.Delay(attempt)
		s.mu.Lock()
		s.why = err
		s.mu.Unlock()
		s.log.Warn("the function's shadow does not run", "function", s.plan.Function, "version", s.plan.Version, "again_in", wait, "err", err)
		again := time.NewTimer(wait)
		for waiting := true; waiting; {
			select {
			case <-ctx.Done():
				again.Stop()
				return nil
			case b := <-s.queue:
				s.bytes.Add(-int64(b.size))
				s.skip(len(b.in))
			case <-again.C:
				waiting = false
			}
		}
	}
}

// compare runs an instance of the version on the queue.
func (s *shadow) compare(ctx context.Context) error {
	f, err := s.plan.Open(ctx)
	if err != nil {
		return err
	}
	defer f.Close()
	s.mu.Lock()
	s.why = nil
	s.mu.Unlock()
	s.log.Info("the function's shadow runs", "function", s.plan.Function, "version", s.plan.Version)
	for {
		select {
		case <-ctx.Done():
			return nil
		case b := <-s.queue:
			s.bytes.Add(-int64(b.size))
			out, err := ApplyToRows(ctx, f, b.in)
			if err == nil && len(out) != len(b.in) {
				err = fmt.Errorf("the function returned %d results for %d records", len(out), len(b.in))
			}
			if err != nil {
				s.skip(len(b.in))
				return err
			}
			s.tally(b, out)
		}
	}
}

// tally compares what became of a batch with what the shadow makes of it.
func (s *shadow) tally(b *batch, out []Outcome) {
	found, equal := make(map[int][]Difference), uint64(0)
	for i := range b.in {
		if d := Compare(&b.in[i], &b.outcomes[i], &out[i]); len(d) > 0 {
			found[i] = d
		} else if !out[i].Bypassed {
			equal++
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.equal += equal
	s.differs += uint64(len(found))
	for i := range b.in {
		for _, d := range found[i] {
			if _, known := s.fields[d.Field]; !known && len(s.fields) >= shadowFields {
				d.Field = otherFields
			}
			if s.fields[d.Field]++; s.fields[d.Field] <= samplesOfField && len(s.samples) < shadowSamples {
				m := &b.in[i]
				if s.hidesValues {
					d.A, d.B = contracts.Placeholder, contracts.Placeholder
				}
				s.samples = append(s.samples, &clusterv1.ShadowSample{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, Field: d.Field, Current: d.A, Shadow: d.B})
			}
		}
	}
}

// message is the state of things as it goes to the leader.
func (s *shadow) message() *clusterv1.ShadowState {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &clusterv1.ShadowState{
		Version: s.plan.Version, BeganUnixMs: s.began, Equal: s.equal, Different: s.differs, Skipped: s.skipped, Samples: slices.Clone(s.samples),
	}
	for field, n := range s.fields {
		m.Fields = append(m.Fields, &clusterv1.FieldDifference{Field: field, Records: n})
	}
	slices.SortFunc(m.Fields, func(a, b *clusterv1.FieldDifference) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Field, b.Field))
	})
	if s.why != nil {
		m.Error = s.why.Error()
	}
	return m
}

// shadows follows which version is to be the shadow, and runs it beside the task until ctx ends.
func (c *crew) shadows(ctx context.Context, changed <-chan struct{}) error {
	var now *shadow
	stop, ended := func() {}, make(chan struct{})
	close(ended)
	end := func() {
		c.shadow.Store(nil)
		c.opts.Deployed.Shadow(nil)
		stop()
		<-ended
		now = nil
	}
	defer end()
	for {
		plan, began, err := c.opts.Shadow()
		switch {
		case err != nil:
			end()
			c.Logger.Warn("cannot use the function's shadow", "err", err)
			c.opts.Deployed.Shadow(func() *clusterv1.ShadowState {
				return &clusterv1.ShadowState{Version: plan.Version, BeganUnixMs: began, Error: err.Error()}
			})
		case plan.Digest == "":
			end()
		case now == nil || now.began != began || now.plan.Digest != plan.Digest:
			end()
			now = newShadow(plan, began, int64(c.Settings.MaxBytes), c.Logger)
			now.hidesValues = c.Settings.Protect != ""
			run, cancel := context.WithCancel(ctx)
			done, s := make(chan struct{}), now
			stop, ended = cancel, done
			go func() { // ends with run; end waits for it
				defer close(done)
				if err := runner.Guard(c.Logger, func() error { return s.run(run) })(); err != nil {
					s.mu.Lock()
					s.why = errors.Join(s.why, err)
					s.mu.Unlock()
				}
			}()
			c.opts.Deployed.Shadow(now.message)
			c.shadow.Store(now)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}
