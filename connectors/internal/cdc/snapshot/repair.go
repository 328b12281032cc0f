package snapshot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// A repair reads rows by their keys, as one chunk outside any reload. Each delete precedes the read
// of its key. A change from the log cancels the delete, and brings the row up to date. So a key
// that does not differ does no harm.

// repairsMax bounds the requests that wait.
const repairsMax = 64

// KeyReader is a Conn that can read rows by their keys.
type KeyReader[T any] interface {
	// Keys returns a row for each key, and the condition that selects the table's rows with these
	// keys. The rows have only the key, with the values that the log would have, and lie in b. Values
	// are as in connectors.RepairRequest, in the order of the table's key.
	Keys(ctx context.Context, t T, keys [][][]byte, b *cdc.Batch) (rows []record.Row, where string, err error)
}

// rowRepairer queues repairs, and serves them on the goroutine of syncResponder.
type rowRepairer[K Name, P Place[P], T any] struct {
	log       Log[K, P]
	logger    *slog.Logger
	only      bool
	pace      cdc.Pace
	announcer *announcer[K]
	stream    *streamCalls[K, P]
	conns     *connPools[K, P, T]
	inFlight  *openChunks[K, P]
	owed      *owedDescriptions[K]
	reloads   *reloadEvents[K, P]
	catalog   *catalogReader[K, P, T]

	// repairs wait for the goroutine that answers syncs.
	repairs chan repairJob
}

// repairJob is a queued repair. done may be nil. Otherwise it hears whether all rows were emitted.
type repairJob struct {
	request *connectors.RepairRequest
	done    func(ctx context.Context, isEmitted bool)
}

// requestRepair takes a connectors.RepairSignal. Any goroutine may call it.
func (n *rowRepairer[K, P, T]) requestRepair(data string) error {
	a := n.announcer
	if !a.isOn || n.only || !a.Options.Shape.Stream {
		return errors.New("the signal repair needs the same config as the signal sync")
	}
	r, err := parseRepair(data)
	if err != nil {
		return err
	}
	select {
	case n.repairs <- repairJob{request: r}:
		return nil
	default:
		return fmt.Errorf("%d repairs are waiting already; send the signal sync, and wait for its answer", repairsMax)
	}
}

func parseRepair(data string) (*connectors.RepairRequest, error) {
	r := &connectors.RepairRequest{}
	if err := json.Unmarshal([]byte(data), r); err != nil {
		return nil, fmt.Errorf("the signal's data must be a JSON object with table, columns and keys: %w", err)
	}
	if len(r.Keys) > connectors.RepairKeysMax || !cdc.IsValidRepair(r) {
		return nil, fmt.Errorf("a repair needs 1 to %d keys with a value for each column, and no more deletes than keys",
			connectors.RepairKeysMax)
	}
	return r, nil
}

// repair serves a job. It only logs a failure, because the sender of a signal compares the table
// again.
func (n *rowRepairer[K, P, T]) repair(ctx context.Context, job repairJob) {
	r := job.request
	if n.announcer.Options.SkipDelete { // the targets are meant to keep deleted rows
		r.Deletes = 0
	}
	if job.done != nil {
		defer func() { job.done(ctx, len(r.Keys) == 0) }()
	}
	pool := newPool[K, P, T](1)
	defer func() {
		if c := <-pool; c != nil {
			c.Close()
		}
	}()
	for size, attempt := connectors.RepairKeysMax, 0; len(r.Keys) > 0 && ctx.Err() == nil; {
		part := *r
		part.Keys = r.Keys[:min(size, len(r.Keys))]
		err := n.conns.withConn(ctx, pool, func(c *Conn[K, P, T]) error { return n.repairChunk(ctx, *c, &part) })
		passes := connectors.IsRetriable(err) || errors.Is(err, ErrOutdated) || errors.Is(err, ErrChanged)
		switch {
		case err == nil:
			r.Keys, r.Deletes, attempt = r.Keys[len(part.Keys):], max(0, r.Deletes-len(part.Keys)), 0
			_ = n.pace.Wait(ctx, len(part.Keys)) // the loop ends with ctx
		case errors.Is(err, errCut) && size > 1:
			size = max(1, len(part.Keys)/8)
		case passes && attempt < reconnects:
			_ = cdc.Backoff(ctx, attempt)
			attempt++
		default:
			n.logger.Warn("the connector cannot repair rows of a table", "table", r.Table, "err", err)
			return
		}
	}
}

// repairChunk repairs the first keys of a request, and shortens the request to these keys.
func (n *rowRepairer[K, P, T]) repairChunk(ctx context.Context, c Conn[K, P, T], r *connectors.RepairRequest) error {
	l, err := n.lookUpIdle(ctx, c, r.Table)
	if err != nil {
		return err
	}
	reader, ok := c.(KeyReader[T])
	if !ok || l.Table == nil || l.Key == 0 || !slices.Equal(keyNames(l.Shape), r.Columns) {
		return fmt.Errorf("the table is not captured, or cannot be read by the key %v", r.Columns)
	}
	ticket, rows, err := n.pace.ReserveRows(ctx, len(r.Keys), max(cdc.ColdRowBytes, int(l.RowBytes)))
	if err != nil {
		return err
	}
	defer ticket.Release()
	r.Keys = r.Keys[:rows]
	k := &chunk[K, P]{id: l.id, batch: cdc.NewBatch(), ticket: ticket}
	keys, where, err := reader.Keys(ctx, l.Of, r.Keys, k.batch)
	if err != nil {
		return err
	}
	for _, key := range keys[:min(r.Deletes, len(keys))] {
		source := &record.Source{TimeMS: time.Now().UnixMilli(), Snapshot: true, Incremental: true}
		k.batch.Add(l.Topic, l.Shape, record.OpDelete, key, nil, source)
	}
	var emitted string
	if err := n.stream.Do(ctx, func() {
		n.inFlight.openWindow(k)
		emitted = n.log.Emitted()
	}); err != nil {
		return err
	}
	defer func() { _ = n.stream.Do(ctx, func() { n.inFlight.closeWindow(k) }) }() // it fails only when the task ends
	from, err := c.See(ctx, emitted)
	if err != nil {
		return err
	}
	span := Span{Where: where, OnDemand: true, limit: len(keys)}
	if _, err := fill(ctx, c, l.Of, span, from, k.batch, len(keys)); err != nil {
		return err
	}
	k.read.Store(true)
	var failed error
	if err := n.stream.atLogEnd(ctx, c, func() { failed = n.emitRepair(ctx, l, k, r) }); err != nil {
		return err
	}
	return failed
}

// lookUpIdle looks a table up as soon as no reload reads it, whose rows some sinks may skip.
func (n *rowRepairer[K, P, T]) lookUpIdle(ctx context.Context, c Conn[K, P, T], table string) (*lookup[K, T], error) {
	for {
		var id K
		var idle bool
		if err := n.stream.Do(ctx, func() { id = n.log.Named(table); idle = n.reloads.isIdle(id) }); err != nil {
			return nil, err
		}
		if idle {
			return n.catalog.lookUpOne(ctx, c, id, nil)
		}
		if err := backoff.Sleep(ctx, syncEvery); err != nil {
			return nil, err
		}
	}
}

// keyNames returns the columns of a table's key, or nil if its records have another one.
func keyNames(t *record.Table) (names []string) {
	if !slices.Equal(t.Key, t.RecordKey()) {
		return nil
	}
	for _, at := range t.Key {
		names = append(names, t.Columns[at].Name)
	}
	return names
}

// emitRepair hands on the records of a chunk, as the log has left them.
func (n *rowRepairer[K, P, T]) emitRepair(
	ctx context.Context, l *lookup[K, T], k *chunk[K, P], r *connectors.RepairRequest,
) error {
	a := n.announcer
	if !slices.Contains(n.inFlight.windowsOf(k.id), k) || k.spoiled || !n.reloads.isIdle(k.id) ||
		!n.catalog.current(l) ||
		!a.describes(l.Handle, l.Shape) || n.owed.isUnseen(k.id) {
		return ErrOutdated
	}
	k.catchUp()
	if k.spoiled {
		return ErrOutdated
	}
	b := k.batch
	var headers []record.Header
	if r.For != "" {
		headers = append(headers, record.TextHeader(connectors.ForHeader, r.For))
	}
	if r.Mark != "" {
		headers = append(headers, record.TextHeader(guard.MarkHeader, r.Mark))
	}
	for i := range b.Records {
		b.Records[i].Value.(*record.ChangeEvent).Source.Reload = true
		b.Records[i].Headers = slices.Clone(headers)
	}
	b.Charge(k.ticket)
	return n.log.Send(ctx, b)
}
