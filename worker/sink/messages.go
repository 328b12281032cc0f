package sink

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// keepOwnParts gives the records of a message the topic that a step has chosen, in place of the name in
// the target's URL. It removes the steps' marks.
func keepOwnParts(m *kafka.Fetched, records []record.Record) {
	hasOwnTopic := tableevent.Has(m.Headers, tableevent.OwnTopicHeader)
	if !hasOwnTopic && !tableevent.Has(m.Headers, tableevent.OwnMessageHeader) {
		return
	}
	for i := range records {
		r := &records[i]
		r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), func(h record.Header) bool {
			return h.Key == tableevent.OwnTopicHeader || h.Key == tableevent.OwnMessageHeader
		})
		if hasOwnTopic {
			r.Topic = m.Topic
		}
	}
}

// canalOptions returns the options with which steps read and write the values of Canal JSON.
func canalOptions(options map[string]string) map[string]string {
	options = maps.Clone(options)
	maps.DeleteFunc(options, func(name, _ string) bool { return name != "canal.enum.mode" && name != "timestamp.zone" })
	return options
}

// truncationOf returns the value of a truncation's message, or nil if the target gets none. Only Canal
// JSON has such a message. If a step chooses the topics, the sample does not tell where the rows are.
func (d *rowDecoder) truncationOf(e *tableevent.Event) []byte {
	marksTopic := func(h tableevent.SampleHeader) bool { return h.Key == tableevent.OwnTopicHeader }
	if !d.Settings.Truncations || e.Sample == nil || slices.ContainsFunc(e.Sample.Headers, marksTopic) {
		return nil
	}
	return change.Truncation(e.Sample.Value)
}

// readTruncation adds the message that tells a target of events of a truncation.
func (d *rowDecoder) readTruncation(r *rows, m kafka.Fetched, e *tableevent.Event) error {
	if !e.Empties() {
		return nil
	}
	label, _ := tableevent.StreamOf(&m)
	m.Key, m.Value, m.Headers = nil, d.truncationOf(e), nil
	if m.Value == nil {
		return nil
	}
	for _, h := range []kafka.Header{
		{Key: tableevent.TruncationHeader, Value: []byte(label.Topic)},
		{Key: tableevent.TransactionHeader, Value: []byte(e.Transaction)},
		{Key: tableevent.ContextHeader, Value: []byte(e.Context)},
		label.Header(),
	} {
		if len(h.Value) > 0 {
			m.Headers = append(m.Headers, h)
		}
	}
	_, err := d.read(r, m, m.Topic)
	return err
}
