package transform

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// formsMax bounds the forms of results that a staleRecords remembers.
const formsMax = 10_000

// staleRecords removes the rows that a step on whole messages drops from the copies of a stream.
// Such a step looks after its own keys and tables, so only a row that it has passed under its key
// is removed. It is safe for concurrent use.
type staleRecords struct {
	converters convert.Config
	places     *change.Places

	mu    sync.Mutex // guards: codec, seen
	codec *change.Codec
	// seen saves decoding each result to learn its place.
	seen map[resultForm]bool
}

// resultForm has the facts about a result's place that need no decoding.
type resultForm struct {
	from, to  string
	hasOwnKey bool
}

// settle replaces the outcome of a dropped message by the deletes of its rows.
func (s *staleRecords) settle(m *kafka.Fetched, o *pipe.Outcome, isIgnored bool) {
	if !m.Unwrapped || m.Value == nil || isIgnored || o.Action == pipe.Fail || isSample(m) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.codec == nil {
		s.codec, err = change.NewCodec(s.converters)
	}
	if err == nil {
		defer s.codec.Recycle()
		switch o.Action {
		case pipe.Drop:
			err = s.remove(m, o)
		case pipe.Keep:
			err = s.learn(m, &kafka.Message{Key: m.Key, Value: m.Value})
		default:
			for i := 0; i < len(o.Records) && err == nil; i++ {
				err = s.learn(m, &o.Records[i])
			}
		}
	}
	if err != nil {
		fail(o, nil, fmt.Errorf("cannot keep the copies of the row current: %w", err))
	}
}

// decode returns no changes for a message that is no change of a row.
func (s *staleRecords) decode(m *kafka.Fetched) ([]change.Change, error) {
	decoded, err := s.codec.Decode(m)
	if connectors.IsRetriable(err) {
		return nil, err
	}
	return decoded.Changes, nil
}

func (s *staleRecords) learn(m *kafka.Fetched, made *kafka.Message) error {
	form := resultForm{from: m.Topic, to: made.Topic, hasOwnKey: !bytes.Equal(made.Key, m.Key)}
	if s.seen[form] || made.Value == nil {
		return nil
	}
	in, err := s.decode(m)
	if err != nil || len(in) != 1 || in[0].Op == change.Delete {
		return err
	}
	result := kafka.Fetched{Topic: m.Topic, Key: made.Key, Value: made.Value, Headers: m.Headers, Unwrapped: true}
	out, err := s.decode(&result)
	if err != nil {
		return err
	}
	for i := range out {
		s.places.Learn(&in[0], []change.Output{{Result: out[i].Unchanged(), Topic: made.Topic}})
	}
	if s.seen == nil || len(s.seen) >= formsMax {
		s.seen = map[resultForm]bool{}
	}
	s.seen[form] = len(out) != 1 || out[0].Op != change.Delete
	return nil
}

func (s *staleRecords) remove(m *kafka.Fetched, o *pipe.Outcome) error {
	given := *m
	given.Continued = false // the step returns bytes, not drafts
	changes, err := s.decode(&given)
	for i := 0; i < len(changes) && err == nil; i++ {
		c := &changes[i]
		if i+1 < len(changes) && changes[i+1].Index == c.Index && len(c.Key) > 0 {
			c.Op = change.Update // it has changed its key, so the step has judged the new row
		}
		answer := change.Answer{Change: c, Places: s.places.Of(c), IsFormerKnown: true}
		var deletes []change.Output
		deletes, err = answer.Stale()
		for n := 0; n < len(deletes) && err == nil; n++ {
			var made kafka.Message
			made, err = s.codec.Encode(&given, c, deletes[n].Result, m.Topic+".function")
			made.Topic = deletes[n].Topic
			markStale(&made)
			o.Action, o.Records = pipe.Replace, append(o.Records, made)
		}
	}
	return err
}
