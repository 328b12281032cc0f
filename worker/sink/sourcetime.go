package sink

import (
	"bytes"
	"strconv"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/delay"
)

// sourceTime returns the time of a message's change in Unix ms. A change that the source has read
// late has a newer timestamp (kafka.Recent), but the Canal field es of a stream keeps the true time.
func sourceTime(m *kafka.Fetched) int64 {
	if !isStream(m) || tableevent.Is(m) || tableevent.Has(m.Headers, tableevent.SnapshotHeader) {
		return m.TimestampMS
	}
	afterRows := bytes.LastIndex(m.Value, []byte(`],"database":"`)) // a column may be named es too
	if afterRows < 0 {
		return m.TimestampMS
	}
	_, rest, _ := bytes.Cut(m.Value[afterRows:], []byte(`,"es":`))
	digits, _, _ := bytes.Cut(rest, []byte(","))
	ms, err := strconv.ParseInt(string(digits), 10, 64)
	if err != nil || ms <= 0 || m.TimestampMS-ms < sourceTimeSlackMS {
		return m.TimestampMS
	}
	return ms
}

// sourceTimeSlackMS is how much older es must be to count. It may be less precise than the timestamp.
const sourceTimeSlackMS = 60_000

// changesOf returns the times of the messages that are neither events nor loaded rows.
func changesOf(msgs []kafka.Fetched) (changes delay.Changes) {
	for i := range msgs {
		if m := &msgs[i]; m.Value != nil && !tableevent.Has(m.Headers, tableevent.SnapshotHeader) {
			changes.Add(m.TimestampMS)
		}
	}
	return changes
}
