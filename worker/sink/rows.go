package sink

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// rows are the records of some messages, in their order.
type rows struct {
	records []record.Record
	from    []kafka.Fetched // the message of each record
	ends    []int           // for each message, the number of records up to its last one
	states  []eventRow      // for each record, if the sink has a courier
	unread  []unread
	events  map[int]*tableEvent // by the index of the message
}

// unread is a message that a converter, a transform or the function rejects.
type unread struct {
	at    int // index of the message
	stage string
	err   error
	// passing: the function says that the error may pass.
	passing bool
}

// decode replaces the rows by those of msgs, and of what the function made of them if there is one. It ends early at an
// error that is not the message's fault.
func (l *loop) decode(r *rows, msgs []kafka.Fetched, outcomes []pipe.Outcome, helped *helpedBlocks) {
	l.decoder.Lock()
	defer l.decoder.Unlock()
	r.reset()
	for i := range msgs {
		before := len(r.records)
		var stage string
		var err error
		switch {
		case tableevent.IsCommit(&msgs[i]), !l.tables.selectsMessage(&msgs[i]):
		case helped.has(&msgs[i]): // the target still stores its offset
			r.records = append(r.records, record.Record{Topic: msgs[i].Topic, Offset: msgs[i].Offset})
		case tableevent.Is(&msgs[i]):
			m := msgs[i]
			if outcomes != nil && len(outcomes[i].Records) > 0 {
				m.Headers = outcomes[i].Records[0].Headers
			}
			stage, err = deadletter.StageConverter, l.readTableEvent(r, &m, i)
			if outcomes != nil && outcomes[i].Action == pipe.Fail && err == nil {
				r.events[i].refusal = outcomes[i].Cause()
			}
		case outcomes == nil:
			stage, err = l.read(r, msgs[i], msgs[i].Topic)
		default:
			stage, err = l.readMade(r, &msgs[i], &outcomes[i])
		}
		if err != nil && l.courier != nil && !connectors.IsRetriable(err) {
			r.truncate(before)
			err = l.courier.rows.readFailed(r, &msgs[i], &rejection{stage: stage, err: err})
		}
		l.addStates(r, eventRow{})
		if err != nil {
			r.truncate(before)
			r.unread = append(r.unread, unread{i, stage, err, outcomes != nil && outcomes[i].Retriable})
		}
		for n := range r.records[before:] {
			r.records[before+n].Nth = int32(n)
			r.from = append(r.from, msgs[i])
		}
		r.ends = append(r.ends, len(r.records))
		if err != nil && connectors.IsRetriable(err) { // the call allocates
			return
		}
	}
}

// decodeOutcomes is decode on the loop's goroutine.
func (l *loop) decodeOutcomes(r *rows, msgs []kafka.Fetched, outcomes []pipe.Outcome, helped *helpedBlocks) {
	defer l.Live.Enter(runner.WaitPut)()
	l.decode(r, msgs, outcomes, helped)
}

// reset lets go of the messages, whose memory the records refer to.
func (r *rows) reset() {
	clear(r.records)
	clear(r.from)
	clear(r.unread)
	clear(r.states)
	r.events, r.states = nil, r.states[:0]
	r.records, r.from, r.ends, r.unread = r.records[:0], r.from[:0], r.ends[:0], r.unread[:0]
}

// of returns the records of n messages from the first on, and the message of each. They are part of the rows: clone
// them before a change.
func (r *rows) of(first, n int) ([]record.Record, []kafka.Fetched) {
	from, to := r.span(first, n)
	return r.records[from:to:to], r.from[from:to:to]
}

// span returns the range of the records of n messages from the first on.
func (r *rows) span(first, n int) (from, to int) {
	if first > 0 {
		from = r.ends[first-1]
	}
	if n > 0 {
		to = r.ends[first+n-1]
	}
	return from, to
}

// subset returns the records with some ascending indexes in their partitions, and the message of each.
func (r *rows) subset(indexes []int, partitionFor func(*kafka.Fetched) int32) ([]record.Record, []kafka.Fetched) {
	if len(indexes) == 0 {
		return nil, nil
	}
	first, end := indexes[0], indexes[len(indexes)-1]+1
	if end-first == len(indexes) && partitionFor(&r.from[first]) == r.from[first].Partition {
		return r.records[first:end:end], r.from[first:end:end]
	}
	records, from := make([]record.Record, len(indexes)), make([]kafka.Fetched, len(indexes))
	for n, i := range indexes {
		records[n], from[n] = r.records[i], r.from[i]
		records[n].Partition = partitionFor(&from[n])
	}
	return records, from
}

// truncate removes the records from index n on, which have no message yet.
func (r *rows) truncate(n int) {
	r.records, r.states = r.records[:n], r.states[:min(n, len(r.states))]
}

// addStates gives the newest records a state, if the sink needs one.
func (l *loop) addStates(r *rows, state eventRow) {
	for l.courier != nil && len(r.states) < len(r.records) {
		r.states = append(r.states, state)
	}
}

// countWhole returns how many of the messages from first to end have only the next n records.
func (r *rows) countWhole(first, end, n int) int {
	if first > 0 {
		n += r.ends[first-1]
	}
	count, _ := slices.BinarySearch(r.ends[first:end], n+1)
	return count
}

// read adds a message's records, or says what failed. It was read from the topic at.
func (l *loop) read(r *rows, m kafka.Fetched, at string) (stage string, err error) {
	before := len(r.records)
	l.unwrap(&m)
	if l.Settings.Events && tableevent.Has(m.Headers, guard.MarkHeader) { // only copies need it
		m.Headers = tableevent.Without(m.Headers, guard.MarkHeader)
	}
	if r.records, err = l.dec.Decode(r.records, m); err != nil {
		return deadletter.StageConverter, err
	}
	if m.Topic != at {
		for i := before; i < len(r.records); i++ {
			r.records[i].Origin = at
		}
	}
	if l.Settings.Transform != nil {
		r.records, err = l.transform(r.records, before)
	}
	if l.Settings.TrimChar && err == nil {
		l.trimmer.Trim(r.records[before:])
	}
	if l.Settings.Events {
		keepOwnParts(&m, r.records[before:])
	}
	return deadletter.StageTransform, err
}

// labelsMax bounds the cache of labels (I8).
const labelsMax = 1 << 16

// unwrap is tableevent.Unwrap without an allocation for each message.
func (l *loop) unwrap(m *kafka.Fetched) {
	raw, ok := tableevent.RawLabel(m.Headers)
	if !ok {
		return
	}
	topic, known := l.labels[string(raw)]
	if !known {
		if l.labels == nil || len(l.labels) == labelsMax {
			l.labels = map[string]string{}
		}
		topic = tableevent.ParseLabel(raw).Topic
		l.labels[string(raw)] = topic
	}
	m.Topic, m.Headers = cmp.Or(topic, m.Topic), tableevent.Without(m.Headers, tableevent.StreamHeader)
}

// readMade is read for what a function made of a message.
func (l *loop) readMade(r *rows, m *kafka.Fetched, o *pipe.Outcome) (stage string, err error) {
	switch o.Action {
	case pipe.Fail:
		return deadletter.StageTransform, &rowError{error: o.Cause(), row: o.Key, group: o.Group}
	case pipe.Drop:
		l.Progress.Dropped(1)
	case pipe.Keep, pipe.Replace:
		results := pipe.Made(m, o)
		for n, x := range results {
			made := *m // its place stays: sinks keep offsets by it
			made.Key, made.Value, made.Headers, made.TimestampMS = x.Key, x.Value, x.Headers, x.TimestampMS
			made.Draft = x.Draft
			if x.Topic != "" {
				made.Topic = x.Topic
			}
			if stage, err = l.read(r, made, m.Topic); err != nil {
				return stage, err
			}
			l.addStates(r, eventRow{made: &results[n], result: int32(n)})
		}
	}
	return "", nil
}

// transform runs the records from first on through the transforms, and returns those that are left.
func (l *loop) transform(records []record.Record, first int) ([]record.Record, error) {
	left := records[:first]
	for i := first; i < len(records); i++ {
		keep, err := l.Settings.Transform(&records[i])
		if err != nil {
			return left, err
		}
		if keep {
			left = append(left, records[i])
		}
	}
	return left, nil
}
