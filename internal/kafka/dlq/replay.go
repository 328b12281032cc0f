package dlq

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Selection is which letters of a queue are wanted.
type Selection struct {
	Topic string
	// Connector; empty: all.
	Connector string
	// Partition, and its offsets From up to To; a negative Partition or To: no bound.
	Partition int32
	From, To  int64
	// Wanted chooses further; nil: all.
	Wanted func(*Letter) bool
	// Configured: a connector writes its dead letters to the topic, which it creates with the first one. Without the topic
	// there are none.
	Configured bool
}

// ErrEnough ends a reading early.
var ErrEnough = errors.New("enough")

// Read calls each for the selected letters, in order within a partition. ErrEnough from it ends the reading.
func (s *Selection) Read(ctx context.Context, k kafka.Config, a *kafka.Admin, each func(Letter) error) error {
	var only []int32
	if s.Partition >= 0 {
		only = []int32{s.Partition}
	}
	err := kafka.ReadToEnd(ctx, k, a, s.Topic, only, func(m kafka.Fetched) error {
		if s.To >= 0 && m.Offset > s.To {
			return ErrEnough
		}
		l := Of(m)
		if m.Offset < s.From || s.Connector != "" && l.Connector != "" && l.Connector != s.Connector || s.Wanted != nil &&
			!s.Wanted(&l) {
			return nil
		}
		return each(l)
	})
	if errors.Is(err, ErrEnough) {
		return nil
	}
	if errors.Is(err, kafka.ErrUnknownTopic) {
		if s.Configured {
			return nil
		}
		return fault.New(fault.NotFound, "topic %s does not exist (a connector creates its dead letter queue with the first dead letter)", s.Topic)
	}
	return err
}

// Replay writes letters back, each as the record that it was.
type Replay struct {
	// Target is the topic to write to; empty: each letter's own.
	Target string
	// Dry writes nothing.
	Dry bool
	// Most is how many letters are written; 0: all.
	Most int
	// Notes is the topic where the replay is noted, that of the source offsets; empty: it is not.
	Notes string

	// Counts are the records by topic, when Run has returned.
	Counts map[string]int
	// Looked and Written may be read meanwhile.
	Looked, Written atomic.Int64

	producer   *kafka.Producer
	partitions int32 // of Notes
	replayed   Replayed
	pending    []kafka.Message
	letters    [][2]int64      // partition and offset of those that are pending
	at, done   map[int32]int64 // offsets behind the last letters, pending and written, by partition
	ends       map[int32]int64 // the last letters that were planned
}

// replayBatch is how many records one transaction holds.
const replayBatch = 500

// Run looks at all selected letters first: one that can't be placed stops it before anything has happened.
func (r *Replay) Run(ctx context.Context, k kafka.Config, a *kafka.Admin, s *Selection) error {
	plan := map[string]int{}
	r.Counts, r.ends = map[string]int{}, map[int32]int64{}
	planned := 0
	if err := s.Read(ctx, k, a, func(l Letter) error {
		if planned++; r.Most > 0 && planned > r.Most {
			return ErrEnough
		}
		m, err := r.message(l)
		plan[m.Topic]++
		r.ends[l.Partition] = l.Offset
		r.Looked.Add(1)
		return err
	}); err != nil {
		return err
	}
	for topic := range plan {
		if _, err := a.Partitions(ctx, topic); err != nil {
			return fmt.Errorf("cannot replay to topic %s: %w", topic, err)
		}
	}
	if r.Dry || len(plan) == 0 {
		r.Counts = plan
		return nil
	}
	err := r.write(ctx, k, a, s)
	if errors.Is(err, kafka.ErrRefused) && r.Notes != "" && r.Written.Load() == 0 {
		r.Notes = "" // this user may write the records, but not the note
		err = r.write(ctx, k, a, s)
	}
	return err
}

// write writes what was planned.
func (r *Replay) write(ctx context.Context, k kafka.Config, a *kafka.Admin, s *Selection) error {
	r.pending, r.letters = nil, nil
	// One replay of a queue at a time: a second fences the first.
	p, err := kafka.NewProducer(ctx, k, k.Names.Prefixed("millrace-replay-"+s.Topic), kafka.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.End(ctx)
	r.producer, r.at, r.done = p, map[int32]int64{}, map[int32]int64{}
	if err := r.openNotes(ctx, k, a, s.Topic); err != nil { // when no other replay can write any more
		return err
	}
	err = s.Read(ctx, k, a, func(l Letter) error {
		if end, ok := r.ends[l.Partition]; !ok || l.Offset > end {
			return nil // it came meanwhile, and was not looked at
		}
		m, err := r.message(l)
		if err != nil {
			return err
		}
		r.pending, r.at[l.Partition] = append(r.pending, m), l.Offset+1
		r.letters = append(r.letters, [2]int64{int64(l.Partition), l.Offset})
		if len(r.pending) < replayBatch {
			return nil
		}
		return r.flush(ctx, s.Topic)
	})
	if err == nil && len(r.pending) > 0 {
		err = r.flush(ctx, s.Topic)
	}
	return err
}

// openNotes reads what was replayed before.
func (r *Replay) openNotes(ctx context.Context, k kafka.Config, a *kafka.Admin, topic string) error {
	if r.Notes == "" {
		return nil
	}
	if err := a.EnsureTopic(ctx, r.Notes, kafka.OffsetsTopicConfig()); err != nil {
		return fmt.Errorf("cannot record the replay: %w", err)
	}
	var err error
	if r.partitions, err = a.Partitions(ctx, r.Notes); err != nil {
		return fmt.Errorf("cannot record the replay: %w", err)
	}
	if r.replayed, err = readReplayed(ctx, k, a, r.Notes, topic); err != nil {
		return err
	}
	first, err := a.ListOffsets(ctx, topic, kafka.Earliest)
	if err == nil {
		r.replayed.forget(first)
	}
	return err
}

// Left are the letters that a replay which failed has not written: for each partition the first and the last offset.
func (r *Replay) Left() map[int32][2]int64 {
	out := map[int32][2]int64{}
	for p, end := range r.ends {
		if r.done[p] <= end {
			out[p] = [2]int64{r.done[p], end}
		}
	}
	return out
}

func (r *Replay) flush(ctx context.Context, topic string) error {
	msgs := r.pending
	if r.Notes != "" {
		for _, l := range r.letters {
			r.replayed.add(int32(l[0]), l[1])
		}
		value, err := json.Marshal(r.replayed)
		if err != nil {
			return fmt.Errorf("cannot record the replay: %w", err)
		}
		note, err := kafka.NoteMessage(r.Notes, r.partitions, noteOwner(topic), noteName, value)
		if err != nil {
			return fmt.Errorf("cannot record the replay: %w", err)
		}
		msgs = append(slices.Clip(msgs), note)
	}
	if err := r.producer.Send(ctx, msgs); err != nil {
		return err
	}
	if err := r.producer.Commit(ctx); err != nil {
		return err
	}
	for _, m := range r.pending {
		r.Counts[m.Topic]++
		r.Written.Add(1)
	}
	r.pending, r.letters = r.pending[:0], r.letters[:0]
	maps.Copy(r.done, r.at)
	return nil
}

// message is the record as it was, for where it came from.
func (r *Replay) message(l Letter) (kafka.Message, error) {
	m := kafka.Message{
		Topic: r.Target, Partition: -1, Key: l.Key, Value: l.Value,
		TimestampMS: kafka.Recent(l.TimestampMS),
	}
	if l.valueDropped() { // it would pass for a delete
		return m, fault.New(fault.Invalid, "dead letter %d@%d has no value, because the record was too large for the queue. The original is in topic %s, partition %d, offset %d", l.Partition, l.Offset, l.Origin, l.OriginPartition, l.OriginOffset)
	}
	if r.Target == "" {
		switch {
		case l.Origin == "":
			return m, fault.New(fault.Invalid, "dead letter %d@%d has no original topic (%s was off): set --to-topic", l.Partition, l.Offset, config.DeadContext)
		case l.OriginOffset < 0:
			return m, fault.New(fault.Invalid, "dead letter %[1]d@%[2]d is not in the format of topic %[4]s, because it comes from the source connector %[3]s: read the row again, or set --to-topic",
				l.Partition, l.Offset, l.Connector, l.Origin)
		}
		m.Topic, m.Partition = l.Origin, l.OriginPartition
	}
	for _, h := range l.Headers {
		if !strings.HasPrefix(h.Key, Prefix) && h.Key != ReplayedHeader {
			m.Headers = append(m.Headers, h)
		}
	}
	if m.Topic == l.Origin {
		tableevent.RenameHeader(m.Headers, tableevent.FormerStreamHeader, tableevent.StreamHeader)
	}
	m.Headers = append(m.Headers, kafka.Header{
		Key:   ReplayedHeader,
		Value: fmt.Appendf(nil, "%s-%d@%d", l.Topic, l.Partition, l.Offset),
	})
	return m, nil
}
