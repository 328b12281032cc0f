package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
)

// suspectsMax is the number of failures in a row that count as an outage. Further rows are not parked.
const suspectsMax = 16

// courier delivers the records of a target of events. A rejected row holds its table or parks its key,
// and no accepted row is sent again. It belongs to the loop's goroutine.
//
//	record ──► admit ──► Put ──► accepted
//	             │        └────► reject ──► discard | park the key | hold the table
//	             └─► waits behind its table (hold.go) or its key (parkedkeys.go)
type courier struct {
	l       *loop
	rows    *rowFinder
	retrier retrier
	// mustSave is true if the catalog has decisions that must be durable before the next Put (I2).
	mustSave bool
	// suspects counts the rows that have begun to fail with a SuspectError since the last success.
	suspects int
}

// blame is the rejection of the record with an index in its rows.
type blame struct {
	index int
	*rejection
}

// needsCourier reports whether a task is a target of events that answers for each batch at once. A
// function target gets its rows as a step.
func needsCourier(task connectors.SinkTask, steps *pipe.Options) bool {
	switch task.(type) {
	case connectors.Gatherer, connectors.Stager:
		return false
	}
	return steps != nil && !hasProgram(steps)
}

func (l *loop) useCourier(ctx context.Context) error {
	finder, err := newRowFinder(ctx, l.decoder, l.function, l.tables)
	l.decoder.finder = finder
	l.courier = &courier{l: l, rows: finder}
	l.courier.retrier = retrier{l: l, courier: l.courier}
	l.tables.canHold, l.requests.keepsActions = true, true
	return err
}

// write delivers the records from first to end, unless they must wait.
func (c *courier) write(ctx context.Context, r *rows, first, end int) error {
	l := c.l
	for {
		picked, err := c.pick(ctx, r, first, end)
		if err != nil {
			return err
		}
		isRetry := l.holder.catching && slices.ContainsFunc(picked, func(i int) bool {
			return l.holder.hasFailedAt(&r.from[i])
		})
		blames, err := c.put(ctx, r, picked, l.holder.partitionFor, isRetry)
		if err != nil {
			return err
		}
		if len(blames) == 0 {
			break
		}
		for _, b := range blames {
			// An earlier rejection may already hold this record back.
			if err := c.rejectUnlessWaiting(ctx, r, b); err != nil {
				return err
			}
		}
	}
	taken := l.from
	l.records, l.from = r.records[first:end], r.from[first:end]
	l.rejecter.withhold()
	l.tables.count(l.records, l.from)
	l.taken(taken)
	return nil
}

func (c *courier) rejectUnlessWaiting(ctx context.Context, r *rows, b blame) error {
	if admitted, err := c.admit(ctx, r, b.index); err != nil || !admitted {
		return err
	}
	return c.reject(ctx, r, b)
}

// pick returns the indexes of the records that the target may get now, and stores why the others wait.
func (c *courier) pick(ctx context.Context, r *rows, first, end int) ([]int, error) {
	l, picked := c.l, make([]int, 0, end-first)
	holdChanges := l.tables.holdChanges
	for i := first; i < end; i++ {
		admitted, err := c.admit(ctx, r, i)
		if failure := r.states[i].failure; admitted && failure != nil {
			c.listRejection(r, blame{i, failure}, 1)
			admitted, err = false, c.reject(ctx, r, blame{i, failure})
		}
		if err != nil {
			return nil, err
		}
		if admitted {
			picked = append(picked, i)
		}
	}
	if l.tables.holdChanges != holdChanges { // a hold also covers the earlier rows of its message
		return c.pick(ctx, r, first, end)
	}
	if !c.mustSave {
		return picked, nil
	}
	c.mustSave = false
	if err := l.letters.buried(ctx); err != nil {
		return nil, err
	}
	return picked, l.tables.save(ctx)
}

// admit reports whether record i needs delivery, and follows no waiting change.
func (c *courier) admit(ctx context.Context, r *rows, i int) (bool, error) {
	l, state, m := c.l, &r.states[i], &r.from[i]
	if len(l.tables.holding) == 0 && l.tables.parked.isEmpty() { // the steps have left out foreign rows
		return !state.isDone, nil
	}
	t := l.tables.tableOf(m)
	switch {
	case t == nil:
		return !state.isDone, nil
	case state.isDone && l.holder.skips(t, m.Offset):
		return false, c.settle(r, i)
	case state.isDone, l.holder.skips(t, m.Offset):
		return false, nil
	}
	for _, h := range t.Holds {
		if len(h.Settled[m.Offset]) == 0 {
			continue
		}
		if at, err := c.rows.place(r, i); err != nil || h.Settled.has(at) {
			return false, err
		}
	}
	return c.passesParked(ctx, t, r, i)
}

// settle keeps the catch-up from repeating a record that is done.
func (c *courier) settle(r *rows, i int) error {
	t := c.l.tables.tableOf(&r.from[i])
	h := t.openHold()
	if h == nil || r.from[i].Offset < h.Next {
		return nil
	}
	at, err := c.rows.place(r, i)
	if err == nil && h.Settled.add(at) {
		c.l.tables.touch(t)
		c.mustSave = true
	}
	return err
}

// passesParked reports whether record i follows no parked change. Otherwise the record joins its key,
// or holds its table.
func (c *courier) passesParked(ctx context.Context, t *table, r *rows, i int) (bool, error) {
	lot, m, key := &c.l.tables.parked, &r.from[i], r.states[i].key()
	if key == nil && lot.hasBefore(t, m.Offset) {
		return false, c.l.holder.holdBehindParked(ctx, t, m, "a truncation or a change without a key")
	}
	k := lot.find(t, key)
	if k == nil {
		return true, nil
	}
	at, err := c.rows.place(r, i)
	switch index, isParked := k.Find(at); {
	case err != nil, isParked:
		return false, err
	case index == 0:
		return true, nil
	case lot.isFull(t, k, m.Offset):
		return false, c.l.holder.holdBehindParked(ctx, t, m, "a change beyond the limit for suspended rows")
	}
	lot.add(t, key, at)
	c.mustSave = true
	return false, nil
}

// reject decides about a record that has failed.
func (c *courier) reject(ctx context.Context, r *rows, b blame) error {
	l, m, key := c.l, &r.from[b.index], r.states[b.index].key()
	t := l.tables.tableOf(m)
	if t == nil || !isStream(m) || c.tolerates(m, b) {
		return c.tolerate(ctx, r, b)
	}
	failure := c.describe(t, r, b)
	if l.holder.mustSkip(m, failure.row) {
		r.states[b.index].isDone = true
		l.holder.noteSkip(t.Name, failure)
		return nil
	}
	if isSuspect(b.err) && !l.holder.hasFailedAt(m) {
		c.suspects++
	}
	lot := &l.tables.parked
	isOutage := isSuspect(b.err) && c.suspects > suspectsMax
	canPark := l.Settings.ParkRows && key != nil && !isOutage
	if !canPark || lot.isFull(t, lot.find(t, key), m.Offset) {
		return l.holder.suspend(ctx, t, m, failure)
	}
	at, err := c.rows.place(r, b.index)
	if err == nil {
		c.retrier.noteFailure(lot.add(t, key, at), m.TimestampMS, failure)
		c.mustSave = true
	}
	return err
}

func isSuspect(err error) bool {
	_, ok := errors.AsType[*connectors.SuspectError](err)
	return ok
}

func (c *courier) tolerates(m *kafka.Fetched, b blame) bool {
	return c.l.Settings.Dead.Tolerates(*m) && !isSuspect(b.err)
}

// tolerate hands a record to errors.tolerance.
func (c *courier) tolerate(ctx context.Context, r *rows, b blame) error {
	m := r.from[b.index]
	if isSuspect(b.err) {
		return connectors.Retriable(b.err)
	}
	if !c.l.rejecter.failed[placeOf(m)] {
		if err := c.l.rejecter.fail(ctx, m, b.stage, b.err); err != nil {
			return err
		}
	}
	c.l.rejecter.failed[placeOf(m)], r.states[b.index].isDone, c.mustSave = true, true, true
	return nil
}

// rowError is a failure whose text names the table and the row.
type rowError struct {
	error
	// row is the row's key, as in id=17, or empty.
	row string
	// group is set if a function target has failed on one of a message's rows.
	group *pipe.FailedGroup
}

// Unwrap returns the cause.
func (e *rowError) Unwrap() error { return e.error }

// rowOf returns the key of the row that an error names, or "".
func rowOf(err error) string {
	if failure, ok := errors.AsType[*rowError](err); ok {
		return failure.row
	}
	return ""
}

func (c *courier) describe(t *table, r *rows, b blame) *rowError {
	row := c.rows.label(r, b.index, b.rejection)
	if code, _ := connectors.CodeOf(b.err); contracts.WaitsForStep(code) {
		return &rowError{error: b.err, row: row}
	}
	who, what := "The target rejects", "the row "+row
	if b.stage != deadletter.StagePut {
		who = "The sink cannot convert"
	} else if isSuspect(b.err) {
		who = "The target is unavailable, or fails on"
	}
	if tableevent.Is(&r.from[b.index]) {
		what = "the truncation"
	} else if row == "" {
		what = "a row"
	}
	err := fmt.Errorf("%s %s of table %s: %w", who, what, t.Name, b.err)
	return &rowError{error: connectors.WithCode(err, connectors.CodeRowRejected, ""), row: row}
}

// probe tells the sink whether the next failure is expected.
func (c *courier) probe(isRetry bool) {
	if task, ok := c.l.task.(connectors.Prober); ok {
		task.Probe(isRetry || c.suspects > 0)
	}
}

// put makes one attempt with the picked records, and marks the accepted ones as done.
func (c *courier) put(
	ctx context.Context, r *rows, picked []int, partitionFor func(*kafka.Fetched) int32, isRetry bool,
) ([]blame, error) {
	l := c.l
	l.records, l.from = r.subset(picked, partitionFor)
	if len(picked) == 0 {
		return nil, nil
	}
	c.probe(isRetry)
	began := time.Now()
	err := l.retry(ctx, func() error { return c.attempt(ctx, r, picked) })
	if err == nil {
		for _, i := range picked {
			c.accept(&r.states[i])
		}
		c.listAccepted(r, picked)
		return nil, nil
	}
	guilty := blamedRecords(err, l.records)
	if len(guilty) == 0 {
		return nil, err
	}
	blames := make([]blame, len(guilty))
	for n, g := range guilty {
		if g.Index < 0 || g.Index >= len(picked) {
			return nil, fmt.Errorf("the connector rejects record %d of a batch of %d: %w", g.Index, len(picked), g.Err)
		}
		blames[n] = blame{picked[g.Index], &rejection{stage: deadletter.StagePut, err: g.Err}}
		c.retrier.postpone(g.Err, isRetry, time.Since(began))
		c.listRejection(r, blames[n], c.answerFor(g.Index).Attempts)
	}
	err = c.noteAccepted(ctx, r, picked)
	c.listAccepted(r, picked)
	return blames, err
}

func (c *courier) accept(state *eventRow) { state.isDone, c.suspects = true, 0 }

// blamedRecords is connectors.Blamed, and also takes a BlockedError as the blame of its record.
func blamedRecords(err error, records []record.Record) []*connectors.RecordError {
	if b, ok := errors.AsType[*connectors.BlockedError](err); ok {
		for i := range records {
			if records[i].From() == b.Topic && records[i].Offset == b.Offset {
				return []*connectors.RecordError{{Index: i, Err: err}}
			}
		}
	}
	return connectors.Blamed(err)
}

// noteAccepted marks the records that the receiver has got in spite of a blame.
func (c *courier) noteAccepted(ctx context.Context, r *rows, picked []int) error {
	accepted := func(int) bool { return false }
	if task, ok := c.l.task.(connectors.PartialSink); ok {
		accepted = task.Accepted
	} else if o := c.l.outbox(); o != nil {
		has, err := o.recall(ctx)
		if err != nil {
			return err
		}
		accepted = func(n int) bool { return has(&c.l.records[n]) }
	}
	for n, i := range picked {
		if accepted(n) {
			c.l.traces.End(r.records[i:i+1], tracing.Delivered)
			c.accept(&r.states[i])
		}
	}
	return nil
}
