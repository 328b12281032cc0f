package filesource

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors"
)

// drain follows the files that were unread at a Drain. Except for asked, it belongs to run's
// goroutine.
type drain struct {
	asked chan struct{}
	// listing is true until the next list. awaited then has each unread file as it was at the time
	// since. It is nil if nobody waits.
	listing bool
	awaited map[string]found
	since   time.Time
}

// awaits reports whether a Drain waits for a file.
func (d *drain) awaits(name string) bool {
	_, awaited := d.awaited[name]
	return awaited || d.listing
}

// Drain implements connectors.Drainer.
func (s *source) Drain() bool {
	s.drain.asked <- struct{}{}
	return true
}

// update forgets the awaited files that are gone or read. A file that keeps growing counts as read
// after a reader has had a later version of it.
func (d *drain) update(all []found, files map[string]*known) {
	if !d.listing && d.awaited == nil {
		return
	}
	if d.listing {
		d.since = time.Now()
	}
	left := map[string]found{}
	for _, f := range all {
		first, awaited := d.awaited[f.name]
		if d.listing {
			first, awaited = f, true
		}
		k := files[f.name]
		hasLater := k.started.After(d.since) && k.tried.size > first.size && k.begun() && !k.lost
		isUnread := (!k.done(f) || k.isRevised()) && k.archived.IsZero() && !hasLater
		if awaited && (k.reading != nil || isUnread) {
			left[f.name] = first
		}
	}
	d.listing, d.awaited = false, left
}

func (s *source) answerDrain(ctx context.Context) error {
	if s.drain.awaited == nil || len(s.drain.awaited) > 0 {
		return nil
	}
	s.drain.awaited = nil
	return s.send(ctx, &connectors.Batch{Drained: true})
}
