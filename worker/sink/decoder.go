package sink

import (
	"cmp"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/padding"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// rowDecoder turns messages into rows. It is safe for concurrent use, because lookAhead decodes
// beside the loop.
type rowDecoder struct {
	runner.Deps
	// selects reports whether the sink gets a message's table. It must be safe for concurrent use.
	selects func(*kafka.Fetched) bool
	// follows is true if the sink applies table events, and so needs their sample rows.
	follows bool
	// finder is nil unless the sink has a courier.
	finder *rowFinder
	// partitionsOf returns the number of a topic's partitions. It is nil in a helper.
	partitionsOf func(topic string) (int32, error)

	mu      sync.Mutex // guards: dec, the transforms, labels, trimmer
	dec     Decoder
	labels  map[string]string // the table's topic for each label of a stream
	trimmer padding.Trimmer
}

func newRowDecoder(
	d runner.Deps, task connectors.SinkTask, dec Decoder, selects func(*kafka.Fetched) bool,
) *rowDecoder {
	_, follows := task.(connectors.TableFollower)
	return &rowDecoder{Deps: d, selects: selects, follows: follows, dec: dec}
}

// decode replaces the rows by those of msgs, and of what the function made of them if there is one. It ends early at an
// error that is not the message's fault.
func (d *rowDecoder) decode(r *rows, msgs []kafka.Fetched, outcomes []pipe.Outcome, helped *helpedBlocks) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r.reset()
	for i := range msgs {
		before := len(r.records)
		var stage string
		var err error
		switch {
		case tableevent.IsCommit(&msgs[i]), !d.selects(&msgs[i]):
		case helped.has(&msgs[i]): // the target still stores its offset
			r.records = append(r.records, record.Record{Topic: msgs[i].Topic, Offset: msgs[i].Offset})
		case tableevent.Is(&msgs[i]):
			outcome := &pipe.Outcome{Action: pipe.Keep}
			if outcomes != nil {
				outcome = &outcomes[i]
			}
			stage, err = d.readEventOutcome(r, msgs[i], outcome, i)
		case outcomes == nil:
			stage, err = d.read(r, msgs[i], msgs[i].Topic)
		default:
			stage, err = d.readMade(r, &msgs[i], &outcomes[i])
		}
		if err == nil {
			stage, err = deadletter.StageConverter, d.checkTruncationOrder(&msgs[i], r.records[before:])
		}
		if err != nil && d.finder != nil && !connectors.IsRetriable(err) {
			r.truncate(before)
			err = d.finder.readFailed(r, &msgs[i], &rejection{stage: stage, err: err})
		}
		d.addStates(r, eventRow{})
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
func (d *rowDecoder) decodeOutcomes(r *rows, msgs []kafka.Fetched, outcomes []pipe.Outcome, helped *helpedBlocks) {
	defer d.Live.Enter(runner.WaitPut)()
	d.decode(r, msgs, outcomes, helped)
}

// addStates gives the newest records a state, if the sink needs one.
func (d *rowDecoder) addStates(r *rows, state eventRow) {
	for d.finder != nil && len(r.states) < len(r.records) {
		r.states = append(r.states, state)
	}
}

// read adds a message's records, or says what failed. It was read from the topic at.
func (d *rowDecoder) read(r *rows, m kafka.Fetched, at string) (stage string, err error) {
	before := len(r.records)
	d.unwrap(&m)
	if d.Settings.Events && tableevent.Has(m.Headers, guard.MarkHeader) { // only copies need it
		m.Headers = tableevent.Without(m.Headers, guard.MarkHeader)
	}
	if d.Settings.Events && tableevent.Has(m.Headers, connectors.EventsOnlyHeader) {
		m.Headers = tableevent.Without(m.Headers, connectors.EventsOnlyHeader)
	}
	if r.records, err = d.dec.Decode(r.records, m); err != nil {
		return deadletter.StageConverter, err
	}
	if m.Topic != at {
		for i := before; i < len(r.records); i++ {
			r.records[i].Origin = at
		}
	}
	if d.Settings.Transform != nil {
		r.records, err = d.transform(r.records, before)
	}
	if d.Settings.TrimChar && err == nil {
		d.trimmer.Trim(r.records[before:])
	}
	if d.Settings.Events {
		keepOwnParts(&m, r.records[before:])
	}
	return deadletter.StageTransform, err
}

// labelsMax bounds the cache of labels (I8).
const labelsMax = 1 << 16

// unwrap is tableevent.Unwrap without an allocation for each message.
func (d *rowDecoder) unwrap(m *kafka.Fetched) {
	raw, ok := tableevent.RawLabel(m.Headers)
	if !ok {
		return
	}
	topic, known := d.labels[string(raw)]
	if !known {
		if d.labels == nil || len(d.labels) == labelsMax {
			d.labels = map[string]string{}
		}
		topic = tableevent.ParseLabel(raw).Topic
		d.labels[string(raw)] = topic
	}
	m.Topic, m.Headers = cmp.Or(topic, m.Topic), tableevent.Without(m.Headers, tableevent.StreamHeader)
}

// readMade is read for what a function made of a message.
func (d *rowDecoder) readMade(r *rows, m *kafka.Fetched, o *pipe.Outcome) (stage string, err error) {
	switch o.Action {
	case pipe.Fail:
		return deadletter.StageTransform, &rowError{error: o.Cause(), row: o.Key, group: o.Group}
	case pipe.Drop:
		d.Progress.Dropped(1)
	case pipe.Keep, pipe.Replace:
		results := pipe.Made(m, o)
		for n, x := range results {
			if tableevent.IsUnknownResult(x.Headers) {
				continue
			}
			made := *m // its place stays: sinks keep offsets by it
			made.Key, made.Value, made.Headers, made.TimestampMS = x.Key, x.Value, x.Headers, x.TimestampMS
			made.Draft = x.Draft
			if x.Topic != "" {
				made.Topic = x.Topic
			}
			if stage, err = d.read(r, made, m.Topic); err != nil {
				return stage, err
			}
			d.addStates(r, eventRow{made: &results[n], result: int32(n)})
		}
	}
	return "", nil
}

// transform runs the records from first on through the transforms, and returns those that are left.
func (d *rowDecoder) transform(records []record.Record, first int) ([]record.Record, error) {
	left := records[:first]
	for i := first; i < len(records); i++ {
		keep, err := d.Settings.Transform(&records[i])
		if err != nil {
			return left, err
		}
		if keep {
			left = append(left, records[i])
		}
	}
	return left, nil
}

// readEventOutcome adds the event of message number at, as the steps have left it. In a target of
// events, they may have made a message of a truncation, which then passes or fails like a row.
func (d *rowDecoder) readEventOutcome(r *rows, m kafka.Fetched, o *pipe.Outcome, at int) (stage string, err error) {
	if len(o.Records) > 0 && !o.IsTruncation() {
		m.Headers = o.Records[0].Headers
	}
	if err := d.readTableEvent(r, &m, at); err != nil {
		return deadletter.StageConverter, err
	}
	switch e := r.events[at]; {
	case o.IsTruncation():
		e.hasMessage = true
		m.Key, m.Value, m.Headers = nil, o.Records[0].Value, o.Records[0].Headers
		return d.read(r, m, m.Topic)
	case o.Action != pipe.Fail:
	case d.Settings.Truncations && e.event.RemovesRows():
		e.hasMessage = true
		return d.readMade(r, &m, o)
	default:
		e.refusal = o.Cause()
	}
	return "", nil
}

// readTableEvent adds the event of message number at. Its sample row takes the way of real rows.
func (d *rowDecoder) readTableEvent(r *rows, m *kafka.Fetched, at int) error {
	event, err := tableevent.Decode(m)
	if err != nil {
		return err
	}
	inner := tableevent.Unwrap(*m)
	e := &tableEvent{event: event, sample: record.Record{
		Topic: inner.Topic, Partition: m.Partition, Offset: m.Offset, TimestampMS: m.TimestampMS,
	}}
	if inner.Topic != m.Topic {
		e.sample.Origin = m.Topic
	}
	if d.follows && !d.Settings.Events && event.Sample != nil && !event.Truncates {
		var own rows
		_, e.problem = d.read(&own, event.Sample.Row(inner), m.Topic)
		if connectors.IsRetriable(e.problem) {
			return e.problem
		}
		if e.problem == nil && len(own.records) > 0 {
			e.sample = own.records[0]
		}
		if c, ok := e.sample.Value.(*record.ChangeEvent); ok {
			convert.ReadAdded(c, d.addedColumns(event, c, inner, m.Topic))
		}
	}
	if r.events == nil {
		r.events = map[int]*tableEvent{}
	}
	r.events[at] = e
	return nil
}

// addedColumns returns the names that an event's added columns have in the sample, after the sink's transforms.
func (d *rowDecoder) addedColumns(
	e *tableevent.Event, sample *record.ChangeEvent, m kafka.Fetched, origin string,
) []string {
	if len(e.Added) == 0 {
		return nil
	}
	m = e.Sample.Row(m)
	if m.Value = convert.NullAdded(m.Value, e.Added); m.Value == nil {
		return e.Added
	}
	var own rows
	if _, err := d.read(&own, m, origin); err == nil && len(own.records) > 0 {
		if nulled, ok := own.records[0].Value.(*record.ChangeEvent); ok {
			return append(convert.LostValues(sample, nulled), e.Added...)
		}
	}
	return e.Added
}
