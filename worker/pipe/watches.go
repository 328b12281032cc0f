package pipe

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
)

// This file compares the results of steps with the watched values of their input (I11).

// stepWatch is a watched column with the step that asks for it.
type stepWatch struct {
	contracts.Watch
	step *checkedStep
}

func (k *checkpoint) addWatches(step *checkedStep, table string, watches []contracts.Watch) {
	for _, w := range watches {
		isSame := func(old stepWatch) bool {
			return old.step == step && old.Column == w.Column && old.UntilChanged == w.UntilChanged
		}
		if w.Path = step.path; !slices.ContainsFunc(k.watches[table], isSame) {
			k.watches[table] = append(k.watches[table], stepWatch{w, step})
			k.isWatching.Store(true)
		}
	}
}

// watchesOf returns the watches for a message's rows, and their table.
func (k *checkpoint) watchesOf(m *kafka.Fetched) (_ []stepWatch, table []byte) {
	label, _ := tableevent.RawLabel(m.Headers)
	_, table, _ = bytes.Cut(label, []byte{0})
	if watches := k.watches[string(table)]; len(watches) > 0 && !tableevent.Is(m) {
		return watches, table
	}
	return nil, nil
}

// checkValues fails the outcomes that have a watched value of their messages. k may be nil.
func (k *checkpoint) checkValues(ctx context.Context, in []kafka.Fetched, out []Outcome) error {
	if k == nil || !k.isWatching.Load() {
		return nil
	}
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	finder, hasIssue := exposureFinder{book: k.book}, map[string]bool{}
	for i := range in {
		watches, table := k.watchesOf(&in[i])
		if o := &out[i]; watches == nil || o.Action != Keep && o.Action != Replace {
			continue
		}
		if _, isListed := hasIssue[string(table)]; !isListed {
			hasIssue[string(table)] = false
		}
		found, err := finder.findUnaccepted(ctx, &in[i], &out[i], watches)
		if err != nil {
			return err
		}
		if found == nil {
			continue
		}
		if !hasIssue[string(table)] { // the status shows the first row
			hasIssue[string(table)] = true
			k.book.NoteValues(found.step.ID, string(table), found.Issue)
		}
		held := holdOutcome(found.step, string(table), found.Issue)
		if held.Key = found.row; found.Fault != contracts.Exposed {
			held.Key = ""
		}
		if held, err = k.book.refuse(ctx, held); err != nil {
			return err
		}
		out[i] = *held
	}
	for table, waits := range hasIssue {
		for i := 0; i < len(k.watches[table]) && !waits; i++ {
			k.book.NoteValues(k.watches[table][i].step.ID, table)
		}
	}
	return k.book.save(ctx)
}

// collectValues passes the watched values of messages to visit, which must copy them. k may be nil.
func (k *checkpoint) collectValues(in []kafka.Fetched, visit func([][]byte)) {
	if k == nil || !k.isWatching.Load() {
		return
	}
	k.book.mu.Lock()
	defer k.book.mu.Unlock()
	var values [][]byte
	for i := range in {
		watches, _ := k.watchesOf(&in[i])
		if watches == nil {
			continue
		}
		var isComplete bool
		if values, isComplete = draftValues(values[:0], in[i].Draft, watches); isComplete {
			visit(values)
			continue
		}
		decoded, _ := k.book.codec.Decode(&in[i]) // the step reports the error
		values = values[:0]
		for n := range decoded.Changes {
			for w := range watches {
				values = appendWatched(values, &watches[w].Watch, &decoded.Changes[n])
			}
		}
		visit(values)
		k.book.codec.Recycle()
	}
}

// draftValues appends the watched values of all rows in a draft, which may be nil. It reports false if
// the message must be decoded.
func draftValues(values [][]byte, draft kafka.Draft, watches []stepWatch) ([][]byte, bool) {
	rows, ok := convert.ViewOf(draft)
	if !ok {
		return values, false
	}
	return rowValues(values, rows, 0, rows.Len(), watches)
}

func rowValues(values [][]byte, rows convert.DraftView, from, to int, watches []stepWatch) (_ [][]byte, ok bool) {
	for w := range watches {
		if values, ok = watches[w].DraftValues(values, rows, from, to); !ok {
			return values, false
		}
	}
	return values, true
}

// appendWatched appends the new and the old values of a column.
func appendWatched(values [][]byte, w *contracts.Watch, c *change.Change) [][]byte {
	now, before := c.Row.Get(w.Column), c.Before.Get(w.Column)
	values = w.ValuesOf(values, now)
	if before != nil && !bytes.Equal(before.Value, now.GetValue()) {
		values = w.ValuesOf(values, before)
	}
	return values
}
