package pipe

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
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
		isSame := func(old stepWatch) bool { return old.step == step && old.Column == w.Column }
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
	finder, issues := exposureFinder{book: k.book}, map[string]map[*checkedStep]contracts.Issue{}
	for i := range in {
		watches, table := k.watchesOf(&in[i])
		if o := &out[i]; watches == nil || o.Action != Keep && o.Action != Replace {
			continue
		}
		if _, isListed := issues[string(table)]; !isListed {
			issues[string(table)] = map[*checkedStep]contracts.Issue{}
		}
		found, err := finder.findUnaccepted(ctx, &in[i], &out[i], watches)
		if err != nil {
			return err
		}
		if found == nil {
			continue
		}
		if len(issues[string(table)]) == 0 { // the status shows the first row
			issues[string(table)][found.step] = found.Issue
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
	for table, found := range issues {
		for i := 0; i < len(k.watches[table]) && len(found) == 0; i++ {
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

// appendWatched appends the new and the old values of a column.
func appendWatched(values [][]byte, w *contracts.Watch, c *change.Change) [][]byte {
	now, before := c.Row.Get(w.Column), c.Before.Get(w.Column)
	values = w.ValuesOf(values, now)
	if before != nil && !bytes.Equal(before.Value, now.GetValue()) {
		values = w.ValuesOf(values, before)
	}
	return values
}

// exposure is a watched value in a result.
type exposure struct {
	contracts.Issue
	step *checkedStep
	// row is the key of the value's row.
	row string
}

// exposureFinder searches the results of one message at a time. It needs the book's mutex.
type exposureFinder struct {
	book *contractBook
	// The slices are reused memory.
	values  [][]byte
	results []*change.Change
}

// findUnaccepted returns nil if an outcome may pass.
func (f *exposureFinder) findUnaccepted(ctx context.Context, m *kafka.Fetched, o *Outcome, watches []stepWatch,
) (*exposure, error) {
	found, err := f.find(m, o, watches)
	if found == nil || err != nil {
		return nil, err
	}
	if hasRead, err := f.book.reread(ctx); !hasRead {
		return found, err
	}
	return f.find(m, o, watches)
}

func (f *exposureFinder) find(m *kafka.Fetched, o *Outcome, watches []stepWatch) (*exposure, error) {
	codec := f.book.codec
	defer codec.Recycle()
	given, err := codec.Decode(m)
	if err != nil {
		return nil, err
	}
	made := o.Records
	if o.Action == Keep {
		made = Made(m, o)
	}
	// texts are the parts of the results that are no columns.
	var texts [][]byte
	f.results = f.results[:0]
	for i := range made {
		x := &made[i]
		decoded, err := codec.Decode(&kafka.Fetched{Topic: m.Topic, Value: x.Value, Draft: x.Draft, Headers: x.Headers})
		for n := range decoded.Changes {
			f.results = append(f.results, &decoded.Changes[n])
		}
		if err != nil {
			texts = append(texts, x.Value)
		}
		texts = appendUserTexts(texts, x)
	}
	for i := range given.Changes {
		results := f.resultsOf(given.Changes, i)
		for w := range watches {
			if found := f.findInRow(m, &given.Changes[i], &watches[w], results, texts); found != nil {
				return found, nil
			}
		}
	}
	return nil, nil
}

// appendUserTexts appends a message's key, and the headers that can have a user's data.
func appendUserTexts(texts [][]byte, m *kafka.Message) [][]byte {
	if m.Key != nil {
		texts = append(texts, m.Key)
	}
	for _, h := range m.Headers {
		isOwn := h.Key == tableevent.StreamHeader || h.Key != tableevent.ContextHeader && slices.Contains(originHeaders, h.Key)
		if !isOwn {
			texts = append(texts, h.Value)
		}
	}
	return texts
}

// resultsOf returns the results that may come from a message's row. Steps keep the order of rows.
func (f *exposureFinder) resultsOf(given []change.Change, i int) []*change.Change {
	if len(given) == len(f.results) && len(given) > 2 { // two changes can be the halves of an update
		return f.results[i : i+1]
	}
	return f.results
}

func (f *exposureFinder) findInRow(m *kafka.Fetched, c *change.Change, w *stepWatch, results []*change.Change,
	texts [][]byte,
) *exposure {
	var found *exposure
	// reports notes the first place that no user has accepted.
	reports := func(place string) bool {
		issue := w.IssueIn(place, w.step.Protects)
		if f.book.IsAccepted(w.step.ID, tableOf(m), issue) {
			return false
		}
		found = &exposure{issue, w.step, c.Row.KeyLabel(c.Key)}
		return true
	}
	f.values = appendWatched(f.values[:0], &w.Watch, c)
	for _, value := range f.values {
		for _, result := range results {
			for _, row := range [...]change.Row{result.Row, result.Before} {
				for _, field := range row {
					if w.IsIn(field, value) && reports(field.Name) {
						return found
					}
				}
			}
		}
		for _, text := range texts {
			if contracts.IsInText(text, value) && reports(contracts.InHeaders) {
				return found
			}
		}
	}
	return nil
}
