package join

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// The keys of the backlog in the state.
const (
	backlogKey  = "b"
	queuePrefix = "q"
	firstPrefix = "f"
	finalPrefix = "z"
)

// loadPatience is the time for which held changes wait while the stream shows no load.
const loadPatience = 5 * time.Minute

// backlog holds the log's changes during the first load. The package's comment has the rules.
type backlog struct {
	g *engine
	backlogState
	isSaved bool
	// idleSince is the time of the first commit with held changes after the last loaded row.
	idleSince time.Time
	// maskedKeys has the present keys of the held rows whose keys a new mask has changed.
	maskedKeys map[string]string
}

type backlogState struct {
	// Awaited names the inputs whose first load has not ended.
	Awaited []string
	// Described is set after the first table event of an input.
	Described bool
	// Held is set while the queue has changes.
	Held      bool
	Releasing bool
}

// heldRow is a version of an input's row. Row has the stored form, and is nil for a missing row.
type heldRow struct {
	Input    string
	Key, Row []byte
	// The remaining fields describe a queued change. Partial has the known old values, if some are unknown.
	Partial     []byte         `json:",omitempty"`
	TimeMS      int64          `json:",omitempty"`
	Transaction []kafka.Header `json:",omitempty"`
}

func (b *backlog) open(g *engine) error {
	b.g, b.maskedKeys = g, map[string]string{}
	if stored := g.tx.Get(backlogKey); stored != nil {
		if err := json.Unmarshal(stored, &b.backlogState); err != nil {
			return fmt.Errorf("cannot read the state: %w", err)
		}
		return nil
	}
	hasRun := slices.ContainsFunc(g.inputs, func(in *input) bool { return in.shape.Label.Topic != "" })
	if !hasRun && g.tellsChanges() && g.deps.Pipeline != "" {
		for _, in := range g.inputs {
			b.Awaited = append(b.Awaited, in.name)
		}
	}
	return nil
}

func (b *backlog) put(key string, value any) {
	stored, _ := json.Marshal(value) // it has only texts and numbers
	b.g.tx.Put(key, stored)
}

func (b *backlog) save() {
	b.put(backlogKey, b.backlogState)
	b.isSaved = true
}

func (b *backlog) isWaiting() bool { return len(b.Awaited) > 0 }

// holds reports whether a message's changes must wait. A source with neither table events nor
// transactions has no loads.
func (b *backlog) holds(m *kafka.Fetched) bool {
	if !b.isWaiting() || tableevent.OriginOf(m.Headers) != tableevent.OriginLog {
		return false
	}
	return b.Described || b.Held || tableevent.Has(m.Headers, tableevent.TransactionHeader)
}

// before releases the changes that a message must not overtake.
func (b *backlog) before(ctx context.Context, m *kafka.Fetched, inputs []*input) error {
	if b.isWaiting() && !b.isSaved {
		b.save()
	}
	switch {
	case b.Releasing:
		return b.release(ctx)
	case !b.isWaiting():
	case tableevent.IsCommit(m):
		if !b.Held || len(b.g.ledger.Running) > 0 {
			break
		}
		if b.idleSince.IsZero() {
			b.idleSince = time.Now()
		} else if time.Since(b.idleSince) > loadPatience {
			b.Awaited = nil
			return b.release(ctx)
		}
	case tableevent.Is(m):
		return b.beforeEvent(ctx, m, inputs)
	case tableevent.OriginOf(m.Headers) != tableevent.OriginLog:
		b.idleSince = time.Time{}
	}
	return nil
}

func (b *backlog) beforeEvent(ctx context.Context, m *kafka.Fetched, inputs []*input) error {
	e, err := tableevent.Decode(m)
	if err != nil {
		return err
	}
	if e.Kind == connectors.StreamSynced && (b.Described || b.Held) { // it follows all loads
		b.Awaited = nil
		return b.release(ctx)
	}
	for _, in := range inputs {
		_, hasBegun := in.shape.Reloads[m.Partition]
		isLoaded := e.Kind == connectors.TableReloadEnded && hasBegun
		isInLog := e.Kind == connectors.TableDescribed && e.New
		if isLoaded || isInLog || e.Kind == connectors.TableDropped {
			b.Awaited = slices.DeleteFunc(b.Awaited, func(name string) bool { return name == in.name })
		}
		b.Described = true
		b.save()
	}
	if len(inputs) > 0 && (e.Empties() || e.Kind == connectors.TableDropped) {
		return b.release(ctx)
	}
	return nil
}

// afterEvent releases the changes if the event has ended the last load.
func (b *backlog) afterEvent(ctx context.Context, m *kafka.Fetched) error {
	if b.isWaiting() || !b.Held {
		return nil
	}
	b.g.ledger.Passed = m.Offset + 1
	b.g.ledger.save(b.g.tx)
	return b.release(ctx)
}

// enqueue stores a change, and the row before the first change of its key. It is safe to repeat.
func (b *backlog) enqueue(m *kafka.Fetched, index int, in *input, c *change.Change, e *edit) {
	place := stateKey(queuePrefix, fmt.Sprintf("%016x%08x", m.Offset, index), in.name)
	if b.g.tx.Get(place) != nil {
		return
	}
	held := heldRow{
		Input: in.name, Key: []byte(e.key), Row: e.stored, TimeMS: c.Source.TimeMS, Transaction: b.g.transaction,
	}
	if key := stateKey(firstPrefix, in.name, e.key); b.g.tx.Get(key) == nil {
		first := heldRow{Input: in.name, Key: held.Key}
		old, isWhole := in.rowBefore(c, e)
		if old != nil && (isWhole || e.row != nil) {
			first.Row = encodeRow(m.Partition, m.Offset, old)
		}
		if !isWhole {
			held.Partial = encodeRow(m.Partition, m.Offset, old)
		}
		b.put(key, first)
	}
	b.put(place, held)
	if !b.Held {
		b.Held = true
		b.save()
	}
}

// rowBefore returns the row that a change has replaced. The new values stand in for unknown ones.
func (in *input) rowBefore(c *change.Change, e *edit) (row change.Row, isWhole bool) {
	if e.old != nil || c.Op == change.Insert {
		return e.old, true
	}
	logged, isWhole := c.Old().Row, true
	for i := range c.Table.Columns {
		name := c.Table.Columns[i].Name
		if !in.stores(name) {
			continue
		}
		isWhole = isWhole && logged.Get(name) != nil
		if f := cmp.Or(logged.Get(name), e.row.Get(name)); f != nil {
			row = append(row, f)
		}
	}
	return row, isWhole
}

// release rewinds the changed rows, repeats their changes, and restores the rows. Each phase
// consumes its entries, so the work continues after a crash.
func (b *backlog) release(ctx context.Context) error {
	if !b.Held {
		b.save()
		return nil
	}
	b.Releasing = true
	b.save()
	if err := b.consume(ctx, firstPrefix, tableevent.OriginReload, audience{sinks: nobody}, b.rewind); err != nil {
		return err
	}
	if err := b.consume(ctx, queuePrefix, tableevent.OriginLog, audience{}, b.repeat); err != nil {
		return err
	}
	if err := b.consume(ctx, finalPrefix, tableevent.OriginReload, audience{}, restoreRow); err != nil {
		return err
	}
	b.Held, b.Releasing, b.g.unmarked = false, false, true
	clear(b.maskedKeys)
	b.save()
	return b.g.Flush(ctx)
}

// consume visits and deletes the entries with a prefix. The edit leads from the stored row to the entry's.
func (b *backlog) consume(ctx context.Context, prefix, origin string, to audience,
	visit func(context.Context, *input, *heldRow, *edit) error,
) error {
	g := b.g
	err := g.write(ctx)
	g.origin, g.audience, g.transaction = origin, to, nil
	for after := ""; err == nil; err = g.tx.Checkpoint(ctx) {
		entries := g.tx.Scan(stateKey(prefix, ""), after, chunkRows)
		if len(entries) == 0 {
			break
		}
		for _, entry := range entries {
			var held heldRow
			if json.Unmarshal(entry.Value, &held) != nil {
				return errDamaged
			}
			in, e, err := b.editOf(&held)
			if err != nil {
				return err
			}
			if err := visit(ctx, in, &held, e); err != nil {
				return err
			}
			after = entry.Key
			g.tx.Put(entry.Key, nil)
		}
	}
	return err
}

func (b *backlog) editOf(h *heldRow) (in *input, e *edit, err error) {
	at := slices.IndexFunc(b.g.inputs, func(in *input) bool { return in.name == h.Input })
	if at < 0 {
		return nil, nil, errDamaged
	}
	in = b.g.inputs[at]
	row, isStale, err := in.readRow(h.Row)
	if err != nil {
		return nil, nil, err
	}
	e = &edit{row: row, stored: h.Row}
	heldKey := stateKey(in.name, string(h.Key))
	if isStale {
		e.stored = in.stale.encode(h.Row, row)
		b.maskedKeys[heldKey] = in.keyText(row, in.key) // a later delete has only the key's text
	}
	e.key = cmp.Or(b.maskedKeys[heldKey], string(h.Key))
	return in, e, in.readOld(e)
}

func (b *backlog) rewind(ctx context.Context, in *input, held *heldRow, e *edit) error {
	if key := stateKey(finalPrefix, in.name, e.key); b.g.tx.Get(key) == nil {
		b.put(key, heldRow{Input: in.name, Key: []byte(e.key), Row: b.g.tx.Get(stateKey("r", in.name, e.key))})
	}
	return restoreRow(ctx, in, held, e)
}

func restoreRow(ctx context.Context, in *input, _ *heldRow, e *edit) error {
	if e.changesNothing() {
		in.store(e) // with its place
		return nil
	}
	return in.apply(ctx, e)
}

func (b *backlog) repeat(ctx context.Context, in *input, held *heldRow, e *edit) (err error) {
	g := b.g
	if held.Partial != nil || held.Transaction == nil || !sameValues(held.Transaction, g.transaction) {
		err = g.write(ctx)
	}
	g.transaction, g.timeMS = held.Transaction, held.TimeMS
	if err == nil && e.old == nil && in == g.replaced {
		e.old, _, err = in.readRow(held.Partial)
	}
	if err != nil || e.old == nil && e.row == nil {
		return err
	}
	if held.Partial == nil {
		return in.apply(ctx, e)
	}
	e.isUnsure, g.lacksOld = true, true
	defer func() { g.lacksOld = false }()
	if err := in.apply(ctx, e); err != nil {
		return err
	}
	return g.write(ctx)
}

// commit returns a commit mark, which tells whether it overtakes held changes.
func (b *backlog) commit() kafka.Message {
	if b.Held {
		return tableevent.OvertakingCommit("")
	}
	return tableevent.Commit("")
}
