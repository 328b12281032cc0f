package snapshot

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

const (
	// ordersMax exceeds the slots of a helper with the most threads.
	ordersMax = 1024
	// lookupsMax bounds the tables that a helper's reader remembers (I8).
	lookupsMax = 64
)

// Helper is a task after the first one. It reads and writes the chunks that task 0 orders; see helpernotes.go.
type Helper[K Name, P, T any] struct {
	Options *cdc.Options
	Dial    func(context.Context) (Conn[K, P, T], error)
	// Named is Log.Named, and Literal matches the keys that statements may contain.
	Named   func(name string) K
	Literal *regexp.Regexp

	tc      connectors.SourceContext
	out     chan *connectors.Batch
	posts   chan *post
	orders  chan *job
	results chan *job

	// Owned by run.
	own  post
	jobs map[string]*job
	rows int
	// reading counts the unfinished reads, including those of withdrawn orders.
	reading int
	// dismissed means that task 0 sends no orders until the helper posts again.
	dismissed bool
}

// job is a helper's side of a ticket. A reader owns the fields below emitted until it passes the job to results.
type job struct {
	id      string
	order   *order
	emitted string
	result  readPost
	batch   *cdc.Batch
	// extended is the table with the connector's own columns, or nil if it has none.
	extended *record.Table
}

// Start runs the helper as a task.
func (h *Helper[K, P, T]) Start(ctx context.Context, t *cdc.Task, tc connectors.SourceContext) error {
	if tc.Peers == nil {
		return configdef.Errorf("several tasks need Kafka's transactions: set %s=1", configdef.Ref("tasks.max"))
	}
	before, err := lastPost(ctx, tc.Peers, tc.Task)
	if err != nil {
		return err
	}
	h.own = post{
		Session: rand.Text(), Read: map[string]readPost{}, Written: before.Written, LeftOut: map[string][]byte{},
	}
	maps.Copy(h.own.LeftOut, before.LeftOut)
	h.tc, h.jobs, h.out, h.posts = tc, map[string]*job{}, make(chan *connectors.Batch, 2), make(chan *post)
	h.orders, h.results = make(chan *job, ordersMax), make(chan *job)
	run := []func(context.Context) error{h.run, h.follow}
	for range h.Options.Threads {
		run = append(run, h.read)
	}
	t.Start(t.Outlive(ctx), h.out, run...)
	return nil
}

func (h *Helper[K, P, T]) follow(ctx context.Context) error {
	return followPosts(ctx, h.tc.Peers, 1, func(_ int, p *post) error { return put(ctx, h.posts, p) })
}

func put[V any](ctx context.Context, c chan<- V, v V) error {
	select {
	case c <- v:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (h *Helper[K, P, T]) run(ctx context.Context) error {
	err := h.send(ctx, cdc.NewBatch())
	for err == nil {
		select {
		case p := <-h.posts:
			err = h.obey(ctx, p)
		case j := <-h.results:
			if h.reading--; h.jobs[j.id] == j {
				h.own.Read[j.id] = j.result
				err = h.send(ctx, cdc.NewBatch())
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		// While a read hangs, the helper stays silent: new orders would wait behind that read.
		if err == nil && h.dismissed && h.reading == 0 {
			h.dismissed = false
			err = h.send(ctx, cdc.NewBatch())
		}
	}
	return err
}

// send hands on a batch with the helper's post.
func (h *Helper[K, P, T]) send(ctx context.Context, b *cdc.Batch) error {
	note, err := h.own.note(h.tc.Task)
	if err != nil {
		return err
	}
	if h.rows += len(b.Records); h.tc.Report != nil {
		detail := map[string]string{"phase": "helper", "helper_rows": strconv.Itoa(h.rows)}
		h.Options.Shape.ReportDamage(detail)
		h.tc.Report(detail)
	}
	return put(ctx, h.out, &connectors.Batch{Records: b.Records, Notes: []connectors.Offset{note}, Release: b.Release})
}

// obey starts the new orders of a post, writes its grants, and forgets the tickets that it no longer has.
func (h *Helper[K, P, T]) obey(ctx context.Context, p *post) error {
	old := h.jobs
	h.jobs, h.dismissed = map[string]*job{}, slices.Contains(p.Dismissed, h.own.Session)
	var granted []ticketPost
	for _, t := range p.Tickets {
		if t.Session != h.own.Session {
			continue
		}
		if j := old[t.ID]; j != nil {
			h.jobs[t.ID] = j
		} else if t.Order != nil {
			j := &job{id: t.ID, order: t.Order, emitted: p.Emitted}
			h.jobs[t.ID] = j
			select {
			case h.orders <- j:
				h.reading++
			default: // the readers hang; task 0 gives the ticket up
			}
		}
		if _, read := h.own.Read[t.ID]; read && t.Granted {
			granted = append(granted, t)
		}
	}
	for id := range old {
		if h.jobs[id] == nil {
			delete(h.own.Read, id)
		}
	}
	maps.DeleteFunc(h.own.LeftOut, func(id string, _ []byte) bool {
		return !slices.ContainsFunc(p.Tickets, func(t ticketPost) bool { return t.ID == id })
	})
	for _, t := range granted {
		if err := h.write(ctx, h.jobs[t.ID], t.Skip); err != nil {
			return err
		}
	}
	return nil
}

// write hands on the rows of a job, except those whose keys have changed.
func (h *Helper[K, P, T]) write(ctx context.Context, j *job, skip []byte) error {
	b := j.batch
	if len(skip) > 0 {
		var leftOut []byte
		b.Records, leftOut = splitByKeys(b.Records, skip, false)
		if len(leftOut) > 0 {
			h.own.LeftOut[j.id] = leftOut
		}
	}
	if j.order.Reload {
		markReload(b)
	}
	for i := 0; j.extended != nil && i < len(b.Records); i++ {
		addColumns(b, &b.Records[i], j.extended, shardOf(h.Options.Extension, b, &b.Records[i]))
	}
	delete(h.own.Read, j.id)
	// The stored offset of task 0 is at most two rounds of this helper's slots behind. Four leave a margin.
	keep := max(0, len(h.own.Written)-4*helperSlots*h.Options.Threads)
	j.batch, h.own.Written = nil, append(h.own.Written[keep:], j.id)
	return h.send(ctx, b)
}

// helperReader is a connection of a helper, with the tables that it has looked up, by their passes.
type helperReader[K Name, P, T any] struct {
	conn   Conn[K, P, T]
	tables map[string]*Table[T]
}

func (r *helperReader[K, P, T]) hangUp() {
	if r.conn != nil {
		r.conn.Close()
	}
	r.conn = nil
}

// read runs orders. After a failure, task 0 reads the table itself, and reports the cause if it lasts.
func (h *Helper[K, P, T]) read(ctx context.Context) error {
	r := &helperReader[K, P, T]{tables: map[string]*Table[T]{}}
	defer r.hangUp()
	for {
		select {
		case j := <-h.orders:
			if err := h.readJob(ctx, r, j); err != nil {
				j.result = readPost{Failed: err.Error()}
				r.hangUp()
			}
			if err := put(ctx, h.results, j); err != nil {
				return err
			}
		case <-idleAfter(r.conn != nil):
			r.hangUp()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (h *Helper[K, P, T]) readJob(ctx context.Context, r *helperReader[K, P, T], j *job) error {
	o := j.order
	if err := checkLiterals(h.Literal, o.Table, o.Lo, o.Hi); err != nil {
		return err
	}
	t, err := h.lookUp(ctx, r, o)
	if err != nil {
		return err
	}
	if x := h.Options.Extension; x.Shard != "" {
		if j.extended, err = x.Table(t.Shape); err != nil {
			return err
		}
	}
	from, err := r.conn.See(ctx, j.emitted)
	if err != nil {
		return err
	}
	sp := Span{Lo: o.Lo, Hi: o.Hi, limit: o.Limit}
	if sp.Hi == nil {
		sp.limit = 0 // any row may be the last one
	}
	j.batch = cdc.NewBatch()
	last, err := fill(ctx, r.conn, t.Of, sp, from, j.batch, o.Limit)
	j.result = readPost{Rows: len(j.batch.Records), Bytes: j.batch.Size, After: last, Cut: errors.Is(err, errCut)}
	if j.result.Cut { // the rest of the answer is still in the connection
		r.hangUp()
		return nil
	}
	return err
}

// lookUp connects a reader, and returns the table of an order if it looks as it does to task 0.
func (h *Helper[K, P, T]) lookUp(ctx context.Context, r *helperReader[K, P, T], o *order) (t *Table[T], err error) {
	if r.conn == nil {
		if r.conn, err = h.Dial(ctx); err != nil {
			return nil, err
		}
	}
	if t = r.tables[o.Pass]; t != nil {
		return t, nil
	}
	if t, err = r.conn.Table(ctx, h.Named(o.Table), o.Partial); err != nil {
		return nil, err
	}
	if t == nil {
		return nil, errors.New("the table is missing")
	}
	if t, err = orderedTable(ctx, r.conn, t, o); err != nil {
		return nil, err
	}
	if shape, err := t.fingerprint(); err != nil || shape != o.Shape {
		return nil, errors.Join(ErrChanged, err)
	}
	if len(r.tables) >= lookupsMax {
		clear(r.tables)
	}
	r.tables[o.Pass] = t
	return t, nil
}

// idleAfter fires when an open connection has been idle for long enough to close it.
func idleAfter(connected bool) <-chan time.Time {
	if !connected {
		return nil
	}
	return time.After(5 * time.Second)
}
