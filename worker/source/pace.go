package source

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

const (
	// lookEvery spaces the reads of Kafka's offsets during a load. slowLookEvery applies while no sink
	// moves, and after the load, when a sink may still gather its rows for minutes.
	lookEvery, slowLookEvery = 25 * time.Millisecond, time.Second
	lookTimeout              = 10 * time.Second
	// A load that is queueLeadMax rows ahead of a slow step waits up to queueWaitMax before each chunk.
	// A longer wait would hold up the loads of other tables.
	queueLeadMax, queueWaitMax = 100_000, time.Second
)

var leadsNote = map[string]any{"note": "load.leads"}

// loadPacer implements connectors.LoadPacer: it runs a pacing.Pacer with the clock and Kafka's offsets.
// It is safe for concurrent use. A nil loadPacer paces nothing.
type loadPacer struct {
	deps  runner.Deps
	admin *kafka.Admin
	// nodeAdmin has the node's login, and belongs to watch. It is nil until a look has failed.
	nodeAdmin *kafka.Admin
	// queued is the number of rows that wait for a slow step.
	queued atomic.Int64
	// wake has room for one signal that watch has work.
	wake chan struct{}

	mu    sync.Mutex // guards the rest
	pacer *pacing.Pacer
	// changed is closed and replaced when a waiting request may succeed.
	changed chan struct{}
	// askedAt is the time of the last request.
	askedAt time.Time
	// stored has the leads of the last note.
	stored map[string]pacing.Lead
}

// newLoadPacer returns nil outside a pipeline, and for a helper, whose chunks task 0 orders.
func newLoadPacer(ctx context.Context, d runner.Deps, admin *kafka.Admin) (*loadPacer, error) {
	if d.Settings.Stream == "" || len(d.Settings.Readers) == 0 || d.Task > 0 {
		return nil, nil
	}
	var routes []pacing.Route
	for _, text := range d.Settings.Readers {
		route, err := pacing.ParseRoute(d.Settings.Stream, text)
		if err != nil {
			return nil, err
		}
		routes = append(routes, route)
	}
	p := &loadPacer{deps: d, admin: admin, wake: make(chan struct{}, 1), changed: make(chan struct{})}
	note, err := d.Offsets.Read(ctx, d.Kafka, admin, d.OffsetsTopic, d.Connector, leadsNote)
	if text, ok := note["sinks"].(string); ok {
		err = json.Unmarshal([]byte(text), &p.stored)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read how far the load is ahead of its sinks: %w", err)
	}
	p.pacer = pacing.New(d.Settings.Lead, routes, p.stored, time.Now())
	return p, nil
}

// forConnector returns the pacer as an interface, which must be nil without one.
func (p *loadPacer) forConnector() connectors.LoadPacer {
	if p == nil {
		return nil
	}
	return p
}

func (p *loadPacer) setQueued(rows int64) {
	if p != nil {
		p.queued.Store(rows)
	}
}

// Reserve implements connectors.LoadPacer.
func (p *loadPacer) Reserve(ctx context.Context, r connectors.LoadRequest) (connectors.LoadTicket, error) {
	began := time.Now()
	for p.queued.Load() > queueLeadMax && time.Since(began) < queueWaitMax {
		if err := backoff.Sleep(ctx, queueWaitMax/10); err != nil {
			return nil, err
		}
	}
	for {
		ticket, wait, changed := p.try(r)
		if ticket != nil {
			return ticket, nil
		}
		isStuck := wait.IsStalled || wait.Reader == "" || p.deps.Gate.Paused()
		if r.Patience > 0 && time.Since(began) > r.Patience && isStuck {
			return nil, connectors.ErrLoadStalled
		}
		select {
		case <-changed:
		case <-time.After(slowLookEvery):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// try returns a ticket. Otherwise it reports the wait, and returns a channel that is closed when
// another try may succeed.
func (p *loadPacer) try(r connectors.LoadRequest) (*loadTicket, pacing.Wait, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.askedAt = time.Now()
	ticket, wait := p.pacer.Reserve(p.askedAt, pacing.Request{Bytes: int64(r.Bytes), HoldsLog: r.HoldsLog})
	if ticket != nil {
		return &loadTicket{p, ticket}, wait, nil
	}
	p.deps.Progress.LoadWaits(&clusterv1.LoadWait{
		Sink: wait.Sink, Reader: wait.Reader, LeadBytes: wait.Bytes,
		IsReading: wait.IsReading, IsFull: wait.IsFull, IsStalled: wait.IsStalled,
	})
	return nil, wait, p.changed
}

// update changes the pacer, and wakes the waiting requests.
func (p *loadPacer) update(change func(*pacing.Pacer)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p.pacer)
	close(p.changed)
	p.changed = make(chan struct{})
}

// watch reads Kafka's offsets while a sink lacks loaded rows, until ctx ends.
func (p *loadPacer) watch(ctx context.Context) {
	defer func() {
		if p != nil && p.nodeAdmin != nil {
			_ = p.nodeAdmin.Close()
		}
	}()
	for p != nil && ctx.Err() == nil {
		p.mu.Lock()
		hops, areAllStalled := p.pacer.Watched(time.Now())
		isUrgent := !areAllStalled && time.Since(p.askedAt) < 2*slowLookEvery
		p.mu.Unlock()
		var next <-chan time.Time // nil: only new rows need another look
		if len(hops) > 0 {
			look, err := p.look(ctx, hops)
			if err != nil && ctx.Err() == nil {
				p.deps.Logger.Debug("cannot read the offsets of the sinks", "err", err)
				p.useNodeLogin(ctx)
			}
			p.update(func(pacer *pacing.Pacer) { pacer.Observe(time.Now(), look) })
			if backoff.Sleep(ctx, lookEvery) != nil || isUrgent && err == nil {
				continue
			}
			next = time.After(slowLookEvery)
		}
		select {
		case <-p.wake:
		case <-next:
		case <-ctx.Done():
		}
	}
}

// useNodeLogin replaces a source's own login, which may lack access to the sinks' groups and the steps' topics.
func (p *loadPacer) useNodeLogin(ctx context.Context) {
	if p.nodeAdmin != nil {
		return
	}
	if admin, err := kafka.NewAdmin(ctx, p.deps.NodeKafka); err == nil { // otherwise the next look tries again
		p.admin, p.nodeAdmin = admin, admin
	}
}

// look reads the offsets that it can, and returns the last error.
func (p *loadPacer) look(ctx context.Context, hops []pacing.Hop) (look pacing.Look, failed error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	look = pacing.Look{Began: time.Now(), Offsets: map[pacing.Hop]int64{}, Ends: map[string]int64{}}
	topics := map[string]bool{}
	for _, hop := range hops {
		topics[hop.Topic] = true
		offsets, err := p.admin.GroupOffsets(ctx, p.deps.Kafka.Names.Group(hop.Reader, ""))
		if err != nil {
			failed = err
		} else if offset, ok := offsets[kafka.TopicPartition{Topic: hop.Topic}]; ok {
			look.Offsets[hop] = offset
		}
	}
	for topic := range topics {
		if ends, err := p.admin.ListOffsets(ctx, topic, kafka.Latest); err != nil {
			failed = err
		} else {
			look.Ends[topic] = ends[kafka.TopicPartition{Topic: topic}]
		}
	}
	return look, failed
}

// storeLeads adds a note to a bundle if a sink's lead has changed much since the last one.
func (p *loadPacer) storeLeads(b *bundle) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	leads, step := p.pacer.Leads(), max(1, p.deps.Settings.Lead.Bytes/pacing.StoredSteps)
	if maps.EqualFunc(leads, p.stored, func(a, b pacing.Lead) bool { return a.Bytes/step == b.Bytes/step }) {
		return
	}
	p.stored = leads
	text, _ := json.Marshal(leads) // strings and numbers always encode
	note := connectors.Offset{Partition: leadsNote, Position: map[string]any{"sinks": string(text)}}
	b.notes = append([]connectors.Offset{note}, b.notes...)
}

// loadTicket implements connectors.LoadTicket.
type loadTicket struct {
	p      *loadPacer
	ticket *pacing.Ticket
}

func (t *loadTicket) Bytes() int { return int(t.ticket.Bytes) }

func (t *loadTicket) Send(bytes int) (durable func()) {
	var id pacing.BatchID
	t.p.update(func(pacer *pacing.Pacer) { id = pacer.Send(time.Now(), t.ticket, int64(bytes)) })
	return func() {
		t.p.update(func(pacer *pacing.Pacer) { pacer.Commit(time.Now(), id) })
		select {
		case t.p.wake <- struct{}{}:
		default:
		}
	}
}

func (t *loadTicket) Release() { t.p.update(func(pacer *pacing.Pacer) { pacer.Release(t.ticket) }) }
