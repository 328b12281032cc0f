package sink

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// splitter makes a record of each word. It fails after the words "bad" and "away".
type splitter struct{}

func (splitter) Decode(dst []record.Record, m kafka.Fetched) ([]record.Record, error) {
	for word := range strings.FieldsSeq(string(m.Value)) {
		dst = append(dst, record.Record{Topic: m.Topic, Offset: m.Offset, Value: word})
		switch word {
		case "bad":
			return dst, errors.New(word)
		case "away":
			return dst, connectors.Retriable(errors.New(word))
		}
	}
	return dst, nil
}

// plainMessages returns messages of the topic "in", from offset 0 on.
func plainMessages(values ...string) (msgs []kafka.Fetched) {
	for i, v := range values {
		msgs = append(msgs, kafka.Fetched{Topic: "in", Offset: int64(i), Value: []byte(v)})
	}
	return msgs
}

func TestDecoderKeepsTheRecordsOfEachMessage(t *testing.T) {
	dropsX := func(r *record.Record) (bool, error) { return r.Value != "x", nil }
	d := runner.Deps{Settings: runner.Settings{Transform: dropsX}}
	selects := func(m *kafka.Fetched) bool { return string(m.Value) != "foreign" }
	dec, r := newRowDecoder(d, &target{}, splitter{}, selects), &rows{}
	for _, c := range []struct {
		name   string
		values []string
		want   string
	}{
		{"a transform drops a row", []string{"a x b", "c"}, "[a@0.0 b@0.1 c@1.0] ends [2 3] unread []"},
		{"another sink's table", []string{"foreign", "a"}, "[a@1.0] ends [0 1] unread []"},
		{"a bad message leaves no rows", []string{"a", "b bad", "c"}, "[a@0.0 c@2.0] ends [1 1 2] unread [1]"},
		{"an outage ends the decoding", []string{"a", "away", "c"}, "[a@0.0] ends [1 1] unread [1]"},
	} {
		dec.decode(r, plainMessages(c.values...), nil, nil)
		var records []string
		for i, x := range r.records {
			records = append(records, fmt.Sprintf("%v@%d.%d", x.Value, r.from[i].Offset, x.Nth))
		}
		var unread []int
		for _, u := range r.unread {
			unread = append(unread, u.at)
		}
		if got := fmt.Sprintf("%v ends %v unread %v", records, r.ends, unread); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
