package snapshot

import (
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// helperPatience is how long task 0 waits for the answer of a helper. Only tests change it.
var helperPatience = 20 * time.Second

// skipBytesMax bounds the digests of keys in one post (I8).
const skipBytesMax = 256 << 10

// roster tracks the helpers and their tickets for task 0. It is safe for concurrent use.
type roster struct {
	peers connectors.Peers
	log   *slog.Logger

	mu      sync.Mutex // guards: the rest, and the tickets
	helpers []helperState
	live    map[string]*ticket
	// changed is closed and replaced when a slot may have become free.
	changed chan struct{}
	// due means that a helper waits for the next post, and dirty that the last one is out of date.
	due, dirty bool
}

type helperState struct {
	// session is empty while the helper takes no orders. dismissed is then the session that did not answer, if any.
	session, dismissed string
	free               int
	// silence is the time without a post while an answer is owed.
	silence time.Duration
}

// ticket is a chunk that a helper reads.
type ticket struct {
	ticketPost
	// awaited means that a committed post has asked the helper for the next step.
	awaited bool
	result  chan readPost // has room for one
	// closed is closed when the outcome is known. written, and leftOut as in post, are set before.
	closed  chan struct{}
	written bool
	leftOut []byte
}

func newRoster(peers connectors.Peers, log *slog.Logger, tasks, slots int) *roster {
	r := &roster{
		peers: peers, log: log, helpers: make([]helperState, tasks), live: map[string]*ticket{},
		changed: make(chan struct{}),
	}
	for task := 1; task < tasks; task++ {
		r.helpers[task].free = slots
	}
	return r
}

// take reserves a slot of the least busy helper. It returns task 0 if there is none, and when to try again.
func (r *roster) take() (task int, again <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, h := range r.helpers {
		if h.session != "" && h.free > r.helpers[task].free {
			task = i
		}
	}
	if task > 0 {
		r.helpers[task].free--
	}
	return task, r.changed
}

// release frees a slot. For task 0, it only wakes the callers that wait for a slot.
func (r *roster) release(task int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if task > 0 {
		r.helpers[task].free++
	}
	r.wake()
}

func (r *roster) wake() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// open makes the ticket of an order. It is closed at once if the helper has gone meanwhile.
func (r *roster) open(task int, o *order) *ticket {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := &ticket{
		ID: rand.Text(), Task: task, Session: r.helpers[task].session, Order: o,
		result: make(chan readPost, 1), closed: make(chan struct{}),
	}
	if r.live[t.ID], r.due = t, true; t.Session == "" {
		r.close(t, false)
	}
	return t
}

func (r *roster) close(t *ticket, written bool) {
	if r.live[t.ID] != nil {
		delete(r.live, t.ID)
		t.written, r.dirty = written, true
		close(t.closed)
	}
}

// conclude closes a ticket with the outcome in the helper's post.
func (r *roster) conclude(t *ticket, p *post) {
	if r.live[t.ID] != nil {
		t.leftOut = p.LeftOut[t.ID]
		r.close(t, slices.Contains(p.Written, t.ID))
	}
}

// withdraw closes a ticket, unless the helper may already write it.
func (r *roster) withdraw(t *ticket) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !t.Granted {
		r.close(t, false)
	}
}

// grant lets the next post allow the write. It reports false if the ticket is closed, or the keys do not fit.
func (r *roster) grant(t *ticket, skip []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	size := len(skip)
	for _, other := range r.live {
		size += len(other.Skip)
	}
	if r.live[t.ID] == nil || size > skipBytesMax {
		return false
	}
	t.Granted, t.Skip, r.due = true, skip, true
	return true
}

// isDue reports whether a post must be written even without records. r may be nil.
func (r *roster) isDue() bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.due
}

// nextPost returns the post of task 0, or nil if the last one still holds.
func (r *roster) nextPost(emitted func() string) *post {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.due && !r.dirty {
		return nil
	}
	p := &post{}
	r.due, r.dirty = false, false
	for _, id := range slices.Sorted(maps.Keys(r.live)) {
		t := r.live[id]
		p.Tickets = append(p.Tickets, t.ticketPost)
		if t.Order != nil && p.Emitted == "" {
			p.Emitted = emitted()
		}
	}
	for _, h := range r.helpers {
		if h.dismissed != "" {
			p.Dismissed = append(p.Dismissed, h.dismissed)
		}
	}
	return p
}

// watch follows the posts of all tasks, and dismisses silent helpers.
func (r *roster) watch(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(cdc.Guard(func() error {
		return followPosts(ctx, r.peers, len(r.helpers), func(task int, p *post) error {
			if task == 0 {
				r.await(p)
			} else {
				r.hear(task, p)
			}
			return nil
		})
	}))
	g.Go(cdc.Guard(func() error {
		step := helperPatience / 20
		for tick := time.Tick(step); ; {
			select {
			case <-tick:
			case <-ctx.Done():
				return ctx.Err()
			}
			for _, task := range r.silent(step) {
				if err := r.dismiss(ctx, task); err != nil {
					return err
				}
			}
		}
	}))
	return g.Wait()
}

// await takes a committed post of task 0. A helper's time to answer starts here, so a slow commit does not count.
func (r *roster) await(p *post) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, posted := range p.Tickets {
		// The answer to an order can arrive before the post with that order.
		if t := r.live[posted.ID]; t != nil && (t.Order != nil || posted.Granted) {
			t.awaited = true
		}
	}
}

// hear takes the post of a helper. A new session has fenced the earlier ones, so their outcomes are final.
func (r *roster) hear(task int, p *post) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &r.helpers[task]
	h.session, h.dismissed, h.silence = p.Session, "", 0
	for _, t := range r.live {
		if t.Task != task {
			continue
		}
		if slices.Contains(p.Written, t.ID) || t.Session != p.Session {
			r.conclude(t, p)
		} else if result, ok := p.Read[t.ID]; ok && t.Order != nil {
			t.Order, t.awaited = nil, false
			t.result <- result
		}
	}
	r.wake()
}

// silent counts the time that has passed, and returns the helpers that have owed an answer for too long.
func (r *roster) silent(passed time.Duration) (tasks []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	owes := map[int]bool{}
	for _, t := range r.live {
		owes[t.Task] = owes[t.Task] || t.awaited
	}
	for task := range r.helpers {
		h := &r.helpers[task]
		if h.silence += passed; !owes[task] || r.peers.Paused() {
			h.silence = 0
		} else if h.silence >= helperPatience {
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// dismiss closes the tickets of a silent helper. The next post tells the helper, which gets new orders if it answers.
func (r *roster) dismiss(ctx context.Context, task int) error {
	r.log.Warn("a task that helps with the snapshot does not answer; other tasks read its rows", "helper", task)
	var granted []*ticket
	r.mu.Lock()
	h := &r.helpers[task]
	h.session, h.dismissed, r.due = "", h.session, true
	for _, t := range r.live {
		if t.Task == task && t.Granted {
			granted = append(granted, t)
		} else if t.Task == task {
			r.close(t, false)
		}
	}
	r.mu.Unlock()
	if len(granted) == 0 {
		return nil
	}
	if err := r.peers.Fence(ctx, task); err != nil {
		return err
	}
	p, err := lastPost(ctx, r.peers, task)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range granted {
		r.conclude(t, p)
	}
	return nil
}
