package rowtrace

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/remask"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/trace"
)

// The numbers of offsets in the first and in the largest step of a backward search.
const firstWindow, windowMax = 64, 32 << 10

var errBudget = errors.New("the search has read all the bytes that it may")

// search looks for the changes of one row in a pipeline's topics.
type search struct {
	*row
	deadline time.Time
	// bytes is the rest of the budget.
	bytes int64
	done  map[string]*findings
}

// findings are the latest changes of a row in one topic, oldest first. extent is nil after an error.
type findings struct {
	changes []found
	extent  *api.TraceSearch
}

// found is a change in a topic.
type found struct {
	api.TracedChange
	// index is the row's place in its message, and key its label.
	index int
	key   string
	// cause is the same for a change and its results in later topics.
	cause string
	// message has only this row.
	message kafka.Fetched
}

// topic searches a topic once. A failure becomes a note.
func (s *search) topic(ctx context.Context, name string) *findings {
	if s.done[name] == nil {
		// Half of the budget remains for the later topics.
		share := time.Duration(1)
		if len(s.done) == 0 && slices.ContainsFunc(s.routes, func(r stored.TargetRoute) bool { return len(r.Hops) > 2 }) {
			share = 2
		}
		ctx, cancel := context.WithTimeout(ctx, time.Until(s.deadline)/share)
		defer cancel()
		f, err := s.scan(ctx, name, s.bytes/int64(share))
		if err != nil {
			s.note("Topic %s cannot be searched: %s", name, s.Explain(err))
			f = &findings{}
		}
		s.done[name] = f
	}
	return s.done[name]
}

// scan reads windows of a topic from its end backwards. It ignores a window that it cannot finish, so
// that no newer change is missing.
func (s *search) scan(ctx context.Context, topic string, bytesMax int64) (*findings, error) {
	out, tp := &findings{extent: &api.TraceSearch{End: api.SearchedLimit}}, kafka.TopicPartition{Topic: topic}
	m, err := s.newMatcher(topic)
	if err != nil || ctx.Err() != nil {
		return out, err
	}
	starts, err := s.admin.ListOffsets(ctx, topic, kafka.Earliest)
	if err != nil {
		return nil, err
	}
	ends, err := s.admin.CommittedEnds(ctx, topic)
	if err != nil {
		return nil, err
	}
	for end, size := ends[tp], int64(firstWindow); end > starts[tp]; size = min(4*size, windowMax) {
		from := max(starts[tp], end-size)
		var window []found
		var oldestMS, records int64
		err := s.readRange(ctx, topic, from, end, func(msg *kafka.Fetched) error {
			n := int64(len(msg.Key) + len(msg.Value))
			s.bytes, out.extent.Bytes, records = s.bytes-n, out.extent.Bytes+n, records+1
			if out.extent.Bytes > bytesMax {
				return errBudget
			}
			oldestMS = cmp.Or(oldestMS, max(msg.TimestampMS, 0))
			changes, err := m.match(ctx, msg)
			window = append(window, changes...)
			window = window[max(0, len(window)-changesMax):]
			return err
		})
		if errors.Is(err, kafka.ErrTrimmed) || errors.Is(err, kafka.ErrOutOfRange) {
			starts[tp] = end
			break
		} else if errors.Is(err, errBudget) || err != nil && ctx.Err() != nil {
			return out, nil //nolint:nilerr // the extent says that a limit has ended the search
		} else if err != nil {
			return nil, err
		}
		end, out.changes = from, append(window, out.changes...)
		out.extent.Records += records
		out.extent.SinceUnixMS = cmp.Or(oldestMS, out.extent.SinceUnixMS)
		if extra := len(out.changes) - changesMax; extra >= 0 {
			out.changes, out.extent.End = out.changes[extra:], api.SearchedChanges
			out.extent.SinceUnixMS = out.changes[0].AtUnixMS
			return out, nil
		}
	}
	out.extent.End = api.SearchedAll
	if starts[tp] > 0 {
		out.extent.End = api.SearchedRetention
	}
	return out, nil
}

// readRange is a remask.TopicReader.
func (r *row) readRange(ctx context.Context, topic string, from, to int64, each func(*kafka.Fetched) error) error {
	tp := kafka.TopicPartition{Topic: topic}
	return kafka.ReadRange(ctx, r.Kafka, kafka.ConsumerOptions{}, map[kafka.TopicPartition]int64{tp: from},
		map[kafka.TopicPartition]int64{tp: to}, func(m kafka.Fetched) error { return each(&m) })
}

// formats returns the converters of the source's messages. The zero config reads all JSON formats.
func (r *row) formats() (formats convert.Config, isJSON bool) {
	given := r.routes[0].Hops[0].Config
	withRegistry := []string{convert.Avro, convert.Protobuf, convert.JSONSchema}
	if !slices.Contains(withRegistry, convert.NameOf(given[config.ValueConverter])) {
		return formats, true
	}
	resolved, _ := config.Resolve(given) // the registry refuses a missing secret
	formats = convert.Config{
		Key: resolved[config.KeyConverter], Value: resolved[config.ValueConverter],
		KeyOptions: map[string]string{}, ValueOptions: map[string]string{},
	}
	for key, value := range resolved {
		if option, ok := strings.CutPrefix(key, config.KeyConverter+"."); ok {
			formats.KeyOptions[option] = value
		} else if option, ok := strings.CutPrefix(key, config.ValueConverter+"."); ok {
			formats.ValueOptions[option] = value
		}
	}
	return formats, false
}

// matcher finds the row's changes in messages.
type matcher struct {
	*row
	formats convert.Config
	codec   *change.Codec
	// masks keeps a key that a later mask hides from being found.
	masks *remask.Masker
}

func (r *row) newMatcher(topic string) (_ *matcher, err error) {
	m := &matcher{row: r}
	m.formats, _ = r.formats()
	resolve := func(text string) (string, bool) {
		values, problems := config.Resolve(map[string]string{config.StreamMasks: text})
		return values[config.StreamMasks], len(problems) == 0
	}
	for _, reader := range r.Pipeline.Members {
		masks := remask.New(reader.Config[config.StreamMasks], resolve, r.readRange)
		if masks.LastEdit(topic) > m.masks.LastEdit(topic) {
			m.masks = masks
		}
	}
	m.codec, err = change.NewCodec(m.formats)
	return m, err
}

func (m *matcher) match(ctx context.Context, msg *kafka.Fetched) (all []found, _ error) {
	if label, _ := tableevent.StreamOf(msg); label.Table != m.Table || msg.Value == nil {
		return nil, nil
	}
	masked := []kafka.Fetched{*msg}
	if err := m.masks.Rewrite(ctx, m.formats, masked); err != nil {
		return nil, err
	}
	msg = &masked[0]
	defer m.codec.Recycle()
	decoded, err := m.codec.Decode(msg)
	if err != nil { // the error's text may have values
		return nil, fmt.Errorf("its record %d is no change of a row", msg.Offset)
	}
	for i := range decoded.Changes {
		if c := &decoded.Changes[i]; m.hasKey(c) {
			all = append(all, describe(msg, c))
		}
	}
	return all, nil
}

func (m *matcher) hasKey(c *change.Change) bool {
	key := m.key
	if key == nil {
		isShard := func(name string) bool { return name == m.Pipeline.Spec.ShardColumn }
		key, _ = trace.ParseKey(m.order.Key, slices.DeleteFunc(slices.Clone(c.Key), isShard))
	}
	for name, value := range key {
		f := c.Row.Get(name)
		if f == nil || string(f.Value) != key.Value(name) && c.Row.KeyText([]string{name}) != value {
			return false
		}
	}
	return len(key) > 0
}

// describe copies a change out of the consumer's memory.
func describe(msg *kafka.Fetched, c *change.Change) found {
	transaction, _ := c.Transaction()
	f := found{
		AtUnixMS: msg.TimestampMS, Op: c.Op, Origin: c.Origin(), Topic: msg.Topic, Offset: msg.Offset,
		index: c.Index, key: c.Row.KeyLabel(c.Key), cause: fmt.Sprint(c.Origin(), " ", transaction, " ", msg.TimestampMS),
	}
	if columns, isKnown := c.Changed(); isKnown && c.Op == change.Update {
		for _, name := range columns {
			f.Columns = append(f.Columns, strings.Clone(name))
		}
	}
	rows := change.Split(*msg)
	own := rows[min(c.Index, len(rows)-1)]
	f.message = kafka.Fetched{
		Topic: own.Topic, Offset: own.Offset, TimestampMS: own.TimestampMS, Key: bytes.Clone(own.Key),
		Value: bytes.Clone(own.Value),
	}
	for _, h := range own.Headers {
		f.message.Headers = append(f.message.Headers, kafka.Header{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)})
	}
	return f
}

// resultOf returns the index of the change that steps have made of an earlier topic's change, or -1.
// It pairs the changes of one transaction by their order, if none of them is missing.
func (f *findings) resultOf(earlier *findings, index int) int {
	indexes := func(list []found) (same []int) {
		for i := range list {
			if list[i].cause == earlier.changes[index].cause {
				same = append(same, i)
			}
		}
		return same
	}
	before, after := indexes(earlier.changes), indexes(f.changes)
	if len(before) != len(after) {
		return -1
	}
	return after[slices.Index(before, index)]
}
