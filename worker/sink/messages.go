package sink

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/record"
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
