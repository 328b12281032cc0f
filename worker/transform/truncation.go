package transform

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// A stream has a truncation as a table event. Its sample row has passed all steps, and so has the
// name and format in which the target knows the table. The selection makes the target's message of
// it.

// wantsTruncation reports whether a message is the sample of a truncation that the target may get.
// If a step chooses the topics, the sample does not tell where the rows are.
func (s *selection) wantsTruncation(m *kafka.Fetched) bool {
	mark, _ := tableevent.Value(m.Headers, tableevent.SampleMark)
	return string(mark) == tableevent.SampleOfTruncation && s.sendsTruncations &&
		slices.Contains(s.origins, tableevent.OriginLog) && !tableevent.Has(m.Headers, tableevent.OwnTopicHeader)
}

// selectTruncation returns the message of a truncation. It keeps the sample if the condition
// selects no delete of the table, or if the messages have a format without truncations.
func (s *selection) selectTruncation(ctx context.Context, sample *kafka.Fetched) (pipe.Outcome, error) {
	keep := pipe.Outcome{Action: pipe.Keep}
	decoded, err := s.codec.Decode(sample)
	if connectors.IsRetriable(err) {
		return keep, err
	}
	if len(decoded.Changes) == 0 { // a step has made its own message of the row
		return keep, nil
	}
	row := &decoded.Changes[0]
	if !s.when.MaySelectDeletes(ctx, row.Table.Database, row.Table.Name) {
		return keep, nil
	}
	m := kafka.Fetched{Topic: sample.Topic, Headers: []kafka.Header{{Key: tableevent.TruncationHeader}}}
	m.Value, err = s.codec.Truncation(sample, row, sample.Topic+".function")
	if err != nil || m.Value == nil {
		return keep, err
	}
	if s.debezium != nil {
		m.Value, err = s.debezium.Envelope(&m)
	}
	return pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{{Value: m.Value, Headers: m.Headers}}}, err
}
