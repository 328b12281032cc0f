// Package txcontext attaches the context that an application has written in a transaction, such as
// its user, to the transaction's changes. It does no I/O.
//
// A context applies from its place in the transaction. The first one also applies to the changes
// before it, because applications often write it last. So the batches of an open transaction wait
// here, with their offsets, until it ends or exceeds a limit.
//
// A restarted source may skip the delivered part of a transaction, or find the context only after
// the limit. So a batch that ends within a transaction stores the context in a note beside its offset.
package txcontext

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// HeldBytesMax is the usual limit for the memory of the waiting batches.
const HeldBytesMax = 64 << 20

// NotePartition returns the source partition of the note.
func NotePartition() map[string]any { return map[string]any{"note": "context"} }

// Attacher takes the batches of a source, and returns them in the same order, with the contexts in
// their changes and without the context events. It belongs to one goroutine.
type Attacher struct {
	// Exclude names the members that no context keeps.
	Exclude []string
	// HeldBytesMax limits the memory of the waiting batches.
	HeldBytesMax int
	// Report gets a finding for each context that does not reach all its changes completely.
	Report func(connectors.Finding)

	held      []*connectors.Batch
	heldBytes int
	// open is the transaction of the last record, or nil.
	open *transaction
	// queue has the transactions of the held batches, in order.
	queue []*transaction
	// at is the state after the released batches, and noted the state in the note.
	at, noted state
	// guard is in the note too.
	guard, notedGuard renameGuard
	// restored is true until a record shows whether the note's transaction continues.
	restored bool
}

// transaction has the facts that must be known before its first change is released.
type transaction struct {
	id string
	// written are the held contexts that no rollback has revoked.
	written []*connectors.ContextEvent
	// streams is true if its batches no longer wait.
	streams bool
}

// state is the context at a place in a transaction.
type state struct {
	transaction, context string
	number               int
	// missed is true if changes were released without a context.
	missed bool
}

// Restore continues from a stored note, which may be nil.
func (a *Attacher) Restore(note map[string]any) {
	text := func(name string) string { s, _ := note[name].(string); return s }
	a.at = state{transaction: text("transaction"), context: text("context"), missed: note["missed"] == true}
	a.at.number, _ = strconv.Atoi(text("number"))
	a.guard.columns = text("columns")
	a.noted, a.notedGuard, a.restored = a.at, a.guard, true
}

func (s state) note(guard renameGuard) connectors.Offset {
	return connectors.Offset{Partition: NotePartition(), Position: map[string]any{
		"transaction": s.transaction, "context": s.context, "number": strconv.Itoa(s.number), "missed": s.missed,
		"columns": guard.columns,
	}}
}

// Add takes the next batch, and returns the batches that need not wait any longer.
func (a *Attacher) Add(b *connectors.Batch) (ready []*connectors.Batch) {
	previous := a.open
	for i := range b.Records {
		a.scan(&b.Records[i])
	}
	if a.open != previous { // the held batches have only transactions that have ended
		ready = a.Flush()
	}
	a.held = append(a.held, b)
	if !b.Within || a.open == nil {
		ready = append(ready, a.Flush()...)
		a.open, a.queue = nil, nil
		return ready
	}
	a.heldBytes += sizeOf(b)
	if a.open.streams || a.heldBytes > a.HeldBytesMax {
		a.open.streams = true
		ready = append(ready, a.Flush()...)
	}
	return ready
}

// Flush returns all waiting batches.
func (a *Attacher) Flush() []*connectors.Batch {
	ready := a.held
	a.held, a.heldBytes = nil, 0
	for _, b := range ready {
		a.release(b)
	}
	return ready
}

// transactionOf returns a record's transaction or "", and the field for its context or nil.
func transactionOf(r *record.Record) (id string, context *string) {
	switch v := r.Value.(type) {
	case *record.ChangeEvent:
		return v.Source.Transaction(), &v.Source.Context
	case *connectors.TableEvent:
		return v.Transaction, &v.Context
	case *connectors.ContextEvent:
		return v.Transaction, nil
	}
	return "", nil
}

// scan notes a record when it arrives.
func (a *Attacher) scan(r *record.Record) {
	id, _ := transactionOf(r)
	if id == "" {
		return
	}
	if a.open == nil || a.open.id != id {
		a.open = &transaction{id: id}
		a.queue = append(a.queue, a.open)
	}
	e, ok := r.Value.(*connectors.ContextEvent)
	if !ok {
		return
	}
	switch t := a.open; e.Kind {
	case connectors.ContextWritten:
		t.written = append(t.written, e)
	case connectors.ContextRevoked:
		t.written = slices.DeleteFunc(t.written, func(w *connectors.ContextEvent) bool { return w.Number == e.Number })
	case connectors.ContextAbandoned:
		t.streams = true
	}
}

// release completes the oldest held batch.
func (a *Attacher) release(b *connectors.Batch) {
	kept := b.Records[:0]
	for i := range b.Records {
		r := &b.Records[i]
		id, context := transactionOf(r)
		e, isEvent := r.Value.(*connectors.ContextEvent)
		switch {
		case isEvent && id == "":
			a.report("A context was written outside a transaction, so no change has it", "write it in the "+
				"transaction of the changes; the first argument of pg_logical_emit_message must be true")
		case isEvent:
			a.apply(a.enter(id), e)
		case id != "":
			*context = a.contextIn(a.enter(id))
		}
		if !isEvent {
			kept = append(kept, *r)
		}
	}
	clear(b.Records[len(kept):])
	b.Records = kept
	if !b.Within && !a.restored {
		a.at = state{}
	}
	if a.at != a.noted || a.guard != a.notedGuard {
		b.Notes = append(b.Notes, a.at.note(a.guard))
		a.noted, a.notedGuard = a.at, a.guard
	}
}

// enter returns the transaction of the next released record.
func (a *Attacher) enter(id string) *transaction {
	for a.queue[0].id != id {
		a.queue = a.queue[1:]
	}
	if a.at.transaction != id {
		a.at = state{transaction: id}
	}
	a.restored = false
	return a.queue[0]
}

// contextIn returns the context of a transaction's next change.
func (a *Attacher) contextIn(t *transaction) string {
	if a.at.context == "" && len(t.written) > 0 {
		a.apply(t, t.written[0])
	}
	a.at.missed = a.at.context == ""
	return a.at.context
}

func (a *Attacher) apply(t *transaction, e *connectors.ContextEvent) {
	if e.Kind == connectors.ContextRevoked && a.at.context != "" && a.at.number == e.Number {
		a.at.context = ""
		a.report(fmt.Sprintf("Transaction %s has rolled back a context that its earlier changes already had", t.id),
			"write the context of a large transaction before its first savepoint")
	}
	if len(t.written) == 0 || t.written[0] != e { // it is revoked, or was applied to an earlier change
		return
	}
	t.written = t.written[1:]
	if a.at.missed {
		a.report(fmt.Sprintf("The first changes of transaction %s lack its context, which came too late: the source "+
			"waits for at most %d MiB of changes", t.id, a.HeldBytesMax>>20),
			"write the context at the start of a large transaction")
	}
	suspects := a.guard.suspects(e.Table, a.Exclude)
	if len(suspects) > 0 {
		a.report(fmt.Sprintf("The context of transaction %s lacks %s, which may be the new name of a masked column",
			t.id, strings.Join(suspects, ", ")), "replace or remove the former name in context.exclude, or in the mask")
	}
	context, flaw := render(e, slices.Concat(a.Exclude, suspects))
	if flaw != nil {
		a.report(fmt.Sprintf("The context of transaction %s %s", t.id, flaw.cause), flaw.fix)
	}
	a.at = state{transaction: t.id, context: context, number: e.Number}
}

func (a *Attacher) report(message, fix string) {
	a.Report(connectors.Finding{Code: connectors.CodeContextIncomplete, Message: message, Fix: fix})
}

// sizeOf estimates the memory of a batch.
func sizeOf(b *connectors.Batch) int {
	const batchBytes, recordBytes, datumBytes = 128 << 10, 512, 48
	size := batchBytes + recordBytes*len(b.Records)
	add := func(row record.Row) {
		for i := range row {
			size += datumBytes + len(row[i].B)
		}
	}
	for i := range b.Records {
		switch v := b.Records[i].Value.(type) {
		case *record.ChangeEvent:
			add(v.Before)
			add(v.After)
		case *connectors.ContextEvent:
			add(v.Row)
			size += len(v.Text)
		}
	}
	return size
}
