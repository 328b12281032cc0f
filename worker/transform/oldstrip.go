package transform

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// oldStripper makes the old values from an earlier step unknown, before a step on whole messages that
// may mask only new rows. Otherwise an upgrade or a new target, which turns on transform.old.rows,
// would carry clear values past that mask. It is safe for concurrent use.
type oldStripper struct {
	mu    sync.Mutex // guards: codec
	codec *change.Codec
}

// mayHaveMappedOld is false for most messages without old values from a step. It decodes nothing.
func mayHaveMappedOld(m *kafka.Fetched) bool {
	unknown, _ := tableevent.Value(m.Headers, tableevent.ChangedHeader)
	if !m.Unwrapped || !bytes.HasPrefix(unknown, []byte("[")) {
		return false
	}
	has := func(text string) bool { return bytes.Contains(m.Value, []byte(text)) }
	isOldEmpty := has(`"old":null,"pkNames"`) || has(`"old":[{}],"pkNames"`)
	return !isOldEmpty || has(`"type":"DELETE"`)
}

// around calls a step with the stripped messages, and returns outcomes for the original ones.
func (s *oldStripper) around(formats convert.Config, in []kafka.Fetched,
	step func([]kafka.Fetched) ([]pipe.Outcome, error),
) ([]pipe.Outcome, error) {
	kafka.EncodeAll(in)
	var stripped []int
	for i := range in {
		if mayHaveMappedOld(&in[i]) {
			stripped = append(stripped, i)
		}
	}
	if len(stripped) == 0 {
		return step(in)
	}
	in = slices.Clone(in)
	for _, i := range stripped {
		if err := s.strip(formats, &in[i]); err != nil {
			return nil, fmt.Errorf("cannot remove the old values of a message: %w", err)
		}
	}
	out, err := step(in)
	if err != nil {
		return nil, err
	}
	for _, i := range stripped {
		if o := &out[i]; o.Action == pipe.Keep {
			o.Records = pipe.Made(&in[i], o)
			o.Action = pipe.Replace
		}
	}
	return out, nil
}

func (s *oldStripper) strip(formats convert.Config, m *kafka.Fetched) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.codec == nil {
		s.codec, err = change.NewCodec(formats)
		if err != nil {
			return err
		}
	}
	defer s.codec.Recycle()
	given := *m
	given.Continued = false // the step needs bytes, not a draft
	decoded, err := s.codec.Decode(&given)
	if connectors.IsRetriable(err) {
		return err
	}
	if len(decoded.Changes) != 1 || decoded.Changes[0].Op == change.Insert { // a row step has not made it
		return nil
	}
	c := &decoded.Changes[0]
	result := c.Unchanged()
	result.NamesChanged = true
	made, err := s.codec.Encode(&given, c, result, m.Topic+".function")
	m.Value, m.Draft, m.Headers = made.Value, nil, made.Headers
	return err
}
