package sink

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/connectors"
)

// slowRetryFactor is how much longer than a failed retry the other tables have the sink. A retry may
// last until a timeout.
const slowRetryFactor = 4

// retrier decides when a target of events gets its held tables and parked keys again.
type retrier struct {
	l       *loop
	courier *courier
	// notBefore delays automatic retries, and keysAt the next look at the parked keys.
	notBefore, keysAt time.Time
	// triedAt is the end of the last turn of the held tables.
	triedAt time.Time
}

// portion is the number of rows in one Put of a retry. It grows while a Put is short, because the
// other tables wait meanwhile. The zero value is one row.
type portion struct {
	doublings int
	fastest   time.Duration
}

func (p *portion) rows() int { return 1 << p.doublings }

// note takes the duration of a Put.
func (p *portion) note(rows int, took time.Duration) {
	if rows < p.rows() {
		return
	}
	if p.fastest == 0 || took < p.fastest {
		p.fastest = took
	}
	if took < catchUpTurn/2+p.fastest {
		p.doublings++
	}
}

// postpone delays the next retry after a Put that has blamed a record.
func (r *retrier) postpone(cause error, wasRetry bool, took time.Duration) {
	suspect, ok := errors.AsType[*connectors.SuspectError](cause)
	if !ok {
		return
	}
	wait := suspect.RetryAfter
	if wasRetry {
		wait = max(wait, slowRetryFactor*took)
	}
	r.notBefore = time.Now().Add(max(wait, time.Until(r.notBefore)))
}

// noteFailure stores why the first change of a key has failed.
func (r *retrier) noteFailure(k *parkedKey, timeMS int64, failure *rowError) {
	k.Cause, _ = r.l.holder.causeText(failure) // it quotes the answer of the user's service
	k.Row, k.SinceMS = failure.row, timeMS
	k.Busy = isSuspect(failure)
	k.awaitsUser, k.retryAt = !isSuspect(failure), time.Now().Add(retryDelay.Delay(k.retries))
	k.retries++
	r.l.tables.parked.touch(k)
}

// claimsTurn reports whether new records must wait for a retry of the held tables. If an outage has
// caused the holds, the changes then keep their order across tables.
func (r *retrier) claimsTurn() bool {
	if r.courier.suspects == 0 || time.Since(r.triedAt) < catchUpTurn || time.Now().Before(r.notBefore) {
		return false
	}
	r.l.holder.retryAt, r.triedAt = time.Time{}, time.Now()
	return true
}

// serveRequests makes the retries due that users have asked for.
func (r *retrier) serveRequests() {
	for _, action := range r.l.requests.takeActions() {
		r.l.holder.retryAt, r.notBefore, r.keysAt = time.Time{}, time.Time{}, time.Time{}
		for k := range r.l.tables.parked.all() {
			if !action.Selects(k.Table, k.Row) {
				continue
			}
			k.awaitsUser, k.retryAt = false, time.Time{}
			if action.Skips() {
				k.discardsBefore = k.Changes[len(k.Changes)-1].Offset + 1
			}
		}
	}
}

func (r *retrier) areTablesDue(busy bool) bool {
	l, now := r.l, time.Now()
	if l.catcher.behind != nil {
		return !busy || now.After(l.catcher.turnAt)
	}
	for t := range l.tables.holding {
		if t.openHold() != nil {
			return now.After(l.holder.retryAt) && now.After(r.notBefore)
		}
	}
	return false
}

func (r *retrier) areKeysDue() bool {
	now := time.Now()
	if r.l.tables.parked.isEmpty() || now.Before(r.keysAt) {
		return false
	}
	for k := range r.l.tables.parked.all() {
		if r.isDue(k, now) {
			return true
		}
	}
	r.keysAt = now.Add(commitEvery)
	return false
}

func (r *retrier) isDue(k *parkedKey, now time.Time) bool {
	mustWait := !k.retryAt.IsZero() && (now.Before(k.retryAt) || now.Before(r.notBefore))
	return !k.awaitsUser && !mustWait && k.Changes[0].Offset < r.passedOffset(k.table)
}

// passedOffset returns the offset before which no reading will meet a table's messages again.
func (r *retrier) passedOffset(t *table) int64 {
	if h := t.openHold(); h != nil {
		return min(h.Next, r.l.offsets.done[t.tp])
	}
	return r.l.offsets.done[t.tp]
}

// turn runs the retries that are due. busy says that the normal reading has more input.
func (r *retrier) turn(ctx context.Context, busy bool) error {
	l, o := r.l, r.l.outbox()
	r.serveRequests()
	busy = busy || o.len() > 0
	tables, keys := r.areTablesDue(busy), r.areKeysDue()
	if isFree, err := o.yield(ctx, (tables || keys) && !l.windsDown()); err != nil || !isFree {
		return err
	}
	if keys {
		began := time.Now()
		if err := (&keyRetry{retrier: r}).run(ctx); err != nil {
			return err
		}
		if busy {
			r.keysAt = time.Now().Add(time.Since(began))
		}
	}
	if !tables {
		return nil
	}
	err := l.catcher.catchUp(ctx, busy)
	r.triedAt = time.Now()
	return err
}
