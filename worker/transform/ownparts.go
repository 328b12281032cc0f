package transform

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/condition"
	"github.com/millrace/millrace/worker/pipe"
)

// markOwnParts marks the keys, values and topics that a step on whole messages has chosen. Later, nothing
// else could tell them from those of a source. Only the messages of a stream get marks.
func markOwnParts(in []kafka.Fetched, out []pipe.Outcome) {
	for i := range out {
		for n := 0; n < len(out[i].Records) && in[i].Unwrapped; n++ {
			from, made := &in[i], &out[i].Records[n]
			hasOwnKey := made.Key != nil && !bytes.Equal(made.Key, from.Key)
			markPart(from, made, tableevent.OwnMessageHeader, hasOwnKey || losesEnvelope(from.Value, made.Value))
			markPart(from, made, tableevent.OwnTopicHeader, made.Topic != "" && !sharesSchema(from.Topic, made.Topic))
		}
	}
}

// markPart adds a header if this step or an earlier one has chosen the part.
func markPart(from *kafka.Fetched, made *kafka.Message, header string, chosen bool) {
	if (chosen || tableevent.Has(from.Headers, header)) && !tableevent.Has(made.Headers, header) {
		made.Headers = append(slices.Clip(made.Headers), kafka.Header{Key: header, Value: []byte("true")})
	}
}

// envelopeSigns are parts of Canal JSON, of Debezium's JSON and of any JSON object.
var envelopeSigns = [][]byte{[]byte(`"pkNames"`), []byte(`"after"`), []byte(`{`)}

// losesEnvelope reports whether a step has replaced a change by another kind of value.
func losesEnvelope(from, made []byte) bool {
	switch {
	case len(from) == 0:
		return false
	case len(made) == 0:
		return true
	case from[0] == 0: // the formats with a schema registry
		return made[0] != 0
	}
	at := slices.IndexFunc(envelopeSigns, func(sign []byte) bool { return bytes.Contains(from, sign) })
	return at >= 0 && !bytes.Contains(made, envelopeSigns[at])
}

// sharesSchema reports whether a topic has the source and schema of source.schema.table.
func sharesSchema(table, topic string) bool {
	_, name, _ := strings.Cut(table, ".")
	_, name, _ = strings.Cut(name, ".")
	return strings.HasPrefix(topic, strings.TrimSuffix(table, name))
}

// selectOwn keeps a step's own message as it is, unless the condition rejects all its rows.
func (s *selection) selectOwn(ctx context.Context, m *kafka.Fetched) (o pipe.Outcome) {
	if s.when == nil || m.Value == nil {
		return pipe.Outcome{Action: pipe.Keep}
	}
	row := *m
	row.Key = nil
	decoded, err := s.codec.Decode(&row)
	for i := 0; i < len(decoded.Changes) && err == nil; i++ {
		var selected bool
		if selected, err = condition.Selects(ctx, s.when, &decoded.Changes[i]); selected {
			return pipe.Outcome{Action: pipe.Keep}
		}
	}
	if err == nil {
		return pipe.Outcome{Action: pipe.Drop}
	}
	fail(&o, nil, fmt.Errorf("when cannot test a message that a step has made; filter in that step instead: %w", err))
	return o
}
