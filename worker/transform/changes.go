package transform

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// stateBytesMax bounds the state of one key, which travels with each call.
const stateBytesMax = 256 << 10

// changeRunner runs messages through a handler of changes: a function or a mapping.
type changeRunner struct {
	codec   *change.Codec
	options *transformv1.ChangeOptions
	// output is the connector's output topic; it is empty in a source or sink.
	output string
	// enableDeletes tells the user how to set options.Deletes.
	enableDeletes string
	// masked are columns that each table must have. A renamed one would pass unmasked.
	masked []string
}

// handleChanges returns one result for each change of a batch.
type handleChanges func(*transformv1.ChangeBatch) ([]*transformv1.ChangeResult, error)

// pending is a decoded change of a call.
type pending struct {
	*change.Change
	message int // index among the call's messages
	sent    int // index in the batch, or -1 if the handler does not get the change
	// stateKey is empty if the change has no state.
	stateKey string
}

// changeCall is the work of one call.
type changeCall struct {
	*changeRunner
	state   *keyed.View
	now     time.Time
	batch   *transformv1.ChangeBatch
	groups  map[string]uint32
	pending []pending
}

// apply returns the outcomes of messages. It only reads state, which is nil for a handler without state.
func (r *changeRunner) apply(in []kafka.Fetched, state *keyed.View, handle handleChanges) ([]pipe.Outcome, error) {
	c := changeCall{
		changeRunner: r, state: state, now: time.Now(), batch: &transformv1.ChangeBatch{},
		groups: make(map[string]uint32, len(in)), pending: make([]pending, 0, len(in)),
	}
	out := make([]pipe.Outcome, len(in))
	for i := range in {
		var err error
		if out[i].Action, err = c.addMessage(&in[i], i); err != nil {
			fail(&out[i], err)
		}
	}
	results, err := handle(c.batch)
	if err != nil {
		return nil, err
	}
	for _, p := range c.pending {
		m, o := &in[p.message], &out[p.message]
		if p.sent < 0 {
			err = c.addOutput(o, m, p.Change, p.Unchanged(), "")
		} else {
			err = c.addResult(o, m, p, results[p.sent])
		}
		if err != nil {
			fail(o, err)
		}
	}
	return out, nil
}

// fail keeps the outcome's state: the function has passed it on to the key's later changes.
func fail(o *pipe.Outcome, err error) {
	if o.Action != pipe.Fail {
		o.Action, o.Records, o.Reason, o.Retriable = pipe.Fail, nil, err.Error(), connectors.IsRetriable(err)
		o.Skipped = errors.Is(err, pipe.ErrSkipped)
	}
}

// addMessage adds a message's changes to the batch, and returns the action that applies if they have no output.
func (c *changeCall) addMessage(m *kafka.Fetched, index int) (pipe.Action, error) {
	decoded, err := c.codec.Decode(m)
	if err == nil && len(decoded.Changes) == 0 && !decoded.Statement {
		return pipe.Keep, nil
	}
	for i := 0; i < len(decoded.Changes) && err == nil; i++ {
		p := pending{Change: &decoded.Changes[i], message: index, sent: -1}
		if p.Op != change.Delete || len(p.Key) == 0 || c.options.Deletes {
			if err = c.addChange(m, &p, i); err != nil {
				break
			}
		}
		c.pending = append(c.pending, p)
	}
	return pipe.Drop, err
}

func (c *changeCall) addChange(m *kafka.Fetched, p *pending, nth int) error {
	for _, name := range c.masked {
		named := func(column record.Column) bool { return column.Name == name }
		if p.Op != change.Delete && !slices.ContainsFunc(p.Table.Columns, named) {
			return fmt.Errorf("table %s has no column %s, which the mapping masks: correct the name, or test "+
				"has(row.%[2]s) if the column is optional", p.Table.Name, name)
		}
	}
	key, err := c.groupKey(m, p.Change)
	if err != nil {
		return err
	}
	sample := isSample(m)
	if sample {
		key = "\x00" + strconv.Itoa(len(c.batch.Changes))
	} else if c.options.State {
		p.stateKey = key
	}
	group, known := c.groups[key]
	if !known {
		group = uint32(len(c.groups))
		if c.groups[key] = group; c.options.State {
			c.batch.States = append(c.batch.States, keyed.Unwrap(c.state.Get(key), c.now))
		}
	}
	p.sent = len(c.batch.Changes)
	c.batch.Changes = append(c.batch.Changes, &transformv1.Change{
		Op: p.Op, Schema: p.Table.Database, Table: p.Table.Name, Key: p.Key, Row: p.Row, Before: p.Before,
		Id: changeID(m, p.Change, nth), Sample: sample, Group: group,
	})
	return nil
}

func isSample(m *kafka.Fetched) bool { return tableevent.Has(m.Headers, tableevent.SampleMark) }

// groupKey returns the key that orders a change and selects its state.
func (r *changeRunner) groupKey(m *kafka.Fetched, c *change.Change) (key string, err error) {
	switch names := r.options.StateKey; {
	case len(names) > 0:
		if name := c.Row.Missing(names); name != "" {
			return "", fmt.Errorf("the %s lacks column %s of the state's key: check the name, and let the source log "+
				"whole rows and write no tombstones", c.Op, name)
		}
		key = cmp.Or(c.Row.KeyText(names), `\E`) // a store has no empty key
	case len(c.Key) > 0:
		key = m.Topic + ":" + c.Row.KeyText(slices.Sorted(slices.Values(c.Key)))
	case m.Key != nil:
		key = m.Topic + ":" + string(m.Key)
	case r.options.State:
		return "", errors.New("the record has no key: name the columns of the state's key in the function")
	default:
		key = m.Topic + "/" + strconv.Itoa(int(m.Partition))
	}
	if r.options.State && len(key) > keyed.KeyBytesMax {
		return "", fmt.Errorf("the state's key has %d bytes, but at most %d are allowed", len(key), keyed.KeyBytesMax)
	}
	return key, nil
}

// changeID returns an id that is the same in every retry. A source's messages have no offset yet, so their content
// and their position in the source's log identify them.
func changeID(m *kafka.Fetched, c *change.Change, nth int) string {
	if m.Offset < 0 {
		source := c.Source
		if source.Snapshot {
			source.TimeMS, source.GTID = 0, "" // these differ when the row is read again
		}
		text := fmt.Appendf(nil, "%s %d %s %d", c.Op, source.TimeMS, source.GTID, m.LogPosition)
		return fmt.Sprintf("%s-%.16x", m.Topic, sha256.Sum256(c.Before.AppendJSON(c.Row.AppendJSON(text))))
	}
	id := m.Topic + "-" + strconv.Itoa(int(m.Partition)) + "@" + strconv.FormatInt(m.Offset, 10)
	if nth > 0 {
		id += "." + strconv.Itoa(nth)
	}
	return id
}

func (c *changeCall) addResult(o *pipe.Outcome, m *kafka.Fetched, p pending, r *transformv1.ChangeResult) error {
	if r.Action == transformv1.Action_ACTION_UNSPECIFIED {
		return connectors.Retriable(pipe.ErrSkipped)
	}
	if r.Action == transformv1.Action_ACTION_FAIL {
		failed := pipe.Outcome{Reason: cmp.Or(r.Reason, "the function gave no reason"), Retriable: r.Retriable}
		return failed.Err()
	}
	if r.State != nil && p.stateKey != "" {
		value, err := c.storedState(r.State)
		if err != nil {
			return err
		}
		o.State = append(o.State, keyed.Entry{Key: p.stateKey, Value: value})
	}
	for _, x := range r.Changes {
		result := change.Result{Op: x.Op, Table: cmp.Or(x.Table, p.Table.Name), Key: x.Key, Row: x.Row}
		if err := c.checkDeletes(m, p.Change, &result, x.Topic); err != nil {
			return err
		}
		if err := c.addOutput(o, m, p.Change, result, x.Topic); err != nil {
			return err
		}
	}
	return nil
}

func (c *changeCall) storedState(u *transformv1.StateUpdate) ([]byte, error) {
	switch {
	case len(u.Value) == 0:
		return nil, nil
	case len(u.Value) > stateBytesMax:
		return nil, fmt.Errorf("the key's state has %d bytes, but at most %d are allowed", len(u.Value), stateBytesMax)
	case !json.Valid(u.Value):
		return nil, errors.New("the key's state is not JSON")
	case u.TtlMs != 0:
		return keyed.Wrap(u.Value, c.now.UnixMilli()+u.TtlMs), nil
	}
	return keyed.Wrap(u.Value, 0), nil
}

// checkDeletes refuses a result that the row's delete would not reach, because deletes bypass the handler.
func (r *changeRunner) checkDeletes(m *kafka.Fetched, from *change.Change, to *change.Result, topic string) error {
	if r.options.Deletes || len(from.Key) == 0 && m.Key == nil {
		return nil
	}
	if name := from.ChangedKey(to); name != "" {
		return fmt.Errorf("the result changes column %s of the key, but deletes would keep the old key: %s, "+
			"and use a mask that keeps rows apart, such as a hash", name, r.enableDeletes)
	}
	if topic != "" || to.Table != from.Table.Name {
		return fmt.Errorf("the result has another table or topic, but deletes would not follow it: %s", r.enableDeletes)
	}
	return nil
}

func (r *changeRunner) addOutput(o *pipe.Outcome, m *kafka.Fetched, from *change.Change, to change.Result,
	topic string,
) error {
	if o.Action == pipe.Fail {
		return nil
	}
	to.Sample = isSample(m)
	// In a source or sink, the topic's own subject has the schema before the function.
	made, err := r.codec.Encode(m, from, to, cmp.Or(topic, r.output, m.Topic+".function"))
	if err != nil {
		return fmt.Errorf("cannot write the result: %w", err)
	}
	made.Topic = topic
	o.Action, o.Records = pipe.Replace, append(o.Records, made)
	return nil
}
