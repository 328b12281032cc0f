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
	"github.com/millrace/millrace/internal/telemetry/tracing"
)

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
	values   [][]byte
	results  []*change.Change
	texts    [][]byte
	suspects contracts.Suspects
}

// isSurelyClean reports whether the drafts of a message and its results prove that no watched value passes.
func (f *exposureFinder) isSurelyClean(m *kafka.Fetched, o *Outcome, watches []stepWatch) bool {
	given, isDraft := convert.ViewOf(m.Draft)
	if !isDraft || o.Action != Replace {
		return false
	}
	f.texts = f.texts[:0]
	for i := range o.Records {
		if _, isDraft := convert.ViewOf(o.Records[i].Draft); !isDraft {
			return false
		}
		f.texts = appendUserTexts(f.texts, &o.Records[i], m)
	}
	// If each row has one result, only that result can have its values.
	size := given.Len()
	isPaired := len(o.Records) == 1 && o.Records[0].Draft.Rows() == given.Len()
	if isPaired {
		size = 1
	}
	for from := 0; from < given.Len(); from += size {
		var isComplete bool
		if f.values, isComplete = rowValues(f.values[:0], given, from, from+size, watches); !isComplete {
			return false
		}
		f.suspects.Reset(f.values)
		for i := range o.Records {
			made, _ := convert.ViewOf(o.Records[i].Draft)
			first, end := 0, made.Len()
			if isPaired {
				first, end = from, from+1
			}
			if f.suspects.MayBeIn(made, first, end) {
				return false
			}
		}
		if slices.ContainsFunc(f.texts, f.suspects.MayBeInText) {
			return false
		}
	}
	return true
}

// findUnaccepted returns nil if an outcome may pass.
func (f *exposureFinder) findUnaccepted(ctx context.Context, m *kafka.Fetched, o *Outcome, watches []stepWatch,
) (*exposure, error) {
	if f.isSurelyClean(m, o, watches) {
		return nil, nil
	}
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
		texts = appendUserTexts(texts, x, m)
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

// appendUserTexts appends a message's key, and the headers that can have a user's data. The
// input's trace context has none, but its random digits could match a value.
func appendUserTexts(texts [][]byte, m *kafka.Message, input *kafka.Fetched) [][]byte {
	traceparent, _ := tableevent.Value(input.Headers, tracing.Header)
	if m.Key != nil {
		texts = append(texts, m.Key)
	}
	for _, h := range m.Headers {
		if h.Key == tracing.Header && bytes.Equal(h.Value, traceparent) {
			continue
		}
		isOwn := h.Key == tableevent.StreamHeader || slices.Contains(originHeaders, h.Key)
		if !isOwn || h.Key == tableevent.ContextHeader {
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
