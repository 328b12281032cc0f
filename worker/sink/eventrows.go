package sink

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// rowLabelMax bounds the text of a row's key, in bytes.
const rowLabelMax = 200

// eventRow is the state of one record of a sink of events.
type eventRow struct {
	// made is the steps' result from which the record was decoded. It is nil for a truncation.
	made *kafka.Message
	// result is the index of made among the results of its message.
	result int32
	// failure is set if a step or converter has failed on the row. The record is then empty.
	failure *rejection
	// row and part are as in parked.Place. They are valid if isLocated.
	row, part int32
	isLocated bool
	// isDone is true if the receiver has the record, or if it was discarded.
	isDone bool
}

// key returns the key that orders the record, or nil if it must keep its place in its table.
func (e *eventRow) key() []byte {
	if e.made == nil {
		return nil
	}
	return e.made.Key
}

// rejection is the failure of one record.
type rejection struct {
	stage string
	err   error
	// row is the row's key as a failed step has named it.
	row string
}

// rowFinder relates records to the rows of their messages. A source packs several rows into one
// message, and the steps do not say which row has caused a result. So the finder runs them again, row by
// row. That happens only after a failure.
type rowFinder struct {
	decoder *rowDecoder
	codec   *change.Codec
	apply   func(kafka.Fetched) (*pipe.Outcome, error)
}

// newRowFinder returns a finder whose calls of steps end with ctx.
func newRowFinder(ctx context.Context, decoder *rowDecoder, steps *pipe.Inline, tables *catalog) (*rowFinder, error) {
	codec, err := change.NewCodec(StepDeps(decoder.Deps).Converters)
	apply := func(m kafka.Fetched) (*pipe.Outcome, error) {
		out, err := steps.Apply(ctx, []kafka.Fetched{tables.asFirstLoad(m)})
		if err != nil {
			return nil, connectors.Retriable(err)
		}
		return &out[0], nil
	}
	return &rowFinder{decoder: decoder, codec: codec, apply: apply}, err
}

// readFailed adds the records of a message that has failed as a whole. Each failing row gets one
// record with its failure, so a skip discards no other row. It returns only retriable errors.
func (f *rowFinder) readFailed(r *rows, m *kafka.Fetched, whole *rejection) error {
	if tableevent.Is(m) {
		r.addFailure(m, whole, nil)
		return nil
	}
	for n, row := range change.Split(*m) {
		o, err := f.apply(row)
		if err != nil {
			return err
		}
		first := len(r.records)
		stage, err := f.decoder.readMade(r, &row, o)
		if connectors.IsRetriable(err) {
			return err
		} else if err != nil {
			made := &kafka.Message{Key: o.MessageKey}
			if all := pipe.Made(&row, o); len(all) > 0 {
				made = &all[len(all)-1]
			}
			r.truncate(first)
			r.addFailure(m, &rejection{stage: stage, err: err, row: o.Key}, made)
		}
		assignRow(r.states[first:], n)
	}
	return nil
}

func (r *rows) addFailure(m *kafka.Fetched, failure *rejection, made *kafka.Message) {
	r.records = append(r.records, record.Record{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset})
	r.states = append(r.states, eventRow{made: made, failure: failure})
}

// assignRow notes that some records are all results of one row.
func assignRow(states []eventRow, row int) {
	for i := range states {
		states[i].row, states[i].isLocated = int32(row), true
		if len(states) > 1 {
			states[i].part = int32(i + 1)
		}
	}
}

// place returns the lasting place of record i.
func (f *rowFinder) place(r *rows, i int) (_ parked.Place, err error) {
	if !r.states[i].isLocated {
		message, _ := slices.BinarySearch(r.ends, i+1)
		first, end := r.span(message, 1)
		err = f.locate(&r.from[i], r.states[first:end])
	}
	return parked.Place{Offset: r.from[i].Offset, Row: r.states[i].row, Part: r.states[i].part}, err
}

// locate finds the rows of all records of a message.
func (f *rowFinder) locate(m *kafka.Fetched, states []eventRow) error {
	split, results := change.Split(*m), int32(0)
	for n, row := range split[:len(split)-1] {
		o, err := f.apply(row)
		if err != nil {
			return err
		}
		results += int32(len(pipe.Made(&row, o)))
		count := 0
		for count < len(states) && states[count].result < results {
			count++
		}
		assignRow(states[:count], n)
		states = states[count:]
	}
	assignRow(states, len(split)-1)
	return nil
}

// label returns the key of record i for users, as in id=17, or "".
func (f *rowFinder) label(r *rows, i int, failure *rejection) string {
	made := r.states[i].made
	if failure.row != "" || made == nil {
		return failure.row
	}
	defer f.codec.Recycle()
	m := r.from[i]
	m.Key, m.Value, m.Headers = nil, made.Value, made.Headers
	return cutText(cmp.Or(f.codec.KeyLabel(&m), string(made.Key)), rowLabelMax)
}

func cutText(text string, bytesMax int) string {
	return strings.ToValidUTF8(text[:min(len(text), bytesMax)], "\uFFFD")
}
