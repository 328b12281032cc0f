package herder

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/dlq"
)

// Limits of dead letter queues (I8).
const (
	causesMost  = 100
	lettersTime = 15 * time.Second // for reading queues in one request
	replayTime  = 60 * time.Second
	replayMost  = 5000 // letters of one request
	chosenMost  = 1000 // letters that a request may name
)

// letters remembers what was counted of dead letter queues, so that each request reads only what is new.
type letters struct {
	mu     sync.Mutex // guards: queues
	queues map[string]*counted
}

// counted is a queue as far as it was read.
type counted struct {
	next     map[kafka.TopicPartition]int64
	first    map[kafka.TopicPartition]int64
	replayed string // as JSON: when there are new replays, all is counted anew
	out      api.DeadLetterQueue
}

// DeadLetterManager counts and replays dead letters.
type DeadLetterManager struct {
	cluster clusterView
	kafka   *kafkaAccess
	topics  *TopicReader

	letters letters
}

// DeadLetters counts the letters of each queue by cause.
func (dm *DeadLetterManager) DeadLetters(ctx context.Context) ([]api.DeadLetterQueue, error) {
	w := dm.cluster.wired()
	ctx, cancel := context.WithTimeout(ctx, lettersTime)
	defer cancel()
	leave, err := dm.topics.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	dm.letters.mu.Lock()
	defer dm.letters.mu.Unlock()
	maps.DeleteFunc(dm.letters.queues, func(topic string, _ *counted) bool { return len(w.dead[topic]) == 0 })
	out := []api.DeadLetterQueue{}
	for _, topic := range slices.Sorted(maps.Keys(w.dead)) {
		q, err := dm.count(ctx, w, topic)
		if err != nil {
			q = api.DeadLetterQueue{Topic: topic, Causes: []api.DeadLetterCause{}, Error: err.Error()}
		}
		q.Connectors = w.dead[topic]
		out = append(out, q)
	}
	return out, nil
}

// count reads what is new in a queue. The caller holds the lock.
func (dm *DeadLetterManager) count(ctx context.Context, w wired, topic string) (api.DeadLetterQueue, error) {
	empty := api.DeadLetterQueue{Topic: topic, Causes: []api.DeadLetterCause{}}
	r, err := dm.kafka.readingOf(w, topic, "")
	if err != nil {
		return empty, err
	}
	a, err := kafka.NewAdmin(ctx, r.kafka)
	if err != nil {
		return empty, err
	}
	defer a.Close()
	first, err := a.ListOffsets(ctx, topic, kafka.Earliest)
	if errors.Is(err, kafka.ErrUnknownTopic) {
		return empty, nil // it is made with the first letter
	}
	if err != nil {
		return empty, err
	}
	end, err := a.CommittedEnds(ctx, topic)
	if err != nil {
		return empty, err
	}
	replayed, err := dlq.ReadReplayed(ctx, dm.kafka.brokers(), dm.kafka.OffsetsTopic, topic)
	if err != nil {
		return empty, err
	}
	note, err := json.Marshal(replayed)
	if err != nil {
		return empty, fmt.Errorf("cannot read the replays of %s: %w", topic, err)
	}
	c := dm.letters.queues[topic]
	if c == nil || c.replayed != string(note) || !maps.Equal(c.first, first) {
		c = &counted{next: maps.Clone(first), first: first, replayed: string(note), out: empty}
		dm.letters.queues[topic] = c
	}
	err = kafka.ReadRange(ctx, r.kafka, kafka.ConsumerOptions{MaxBytes: 4 << 20}, c.next, end,
		func(m kafka.Fetched) error {
			l := dlq.Of(m)
			c.add(&l, replayed.Has(m.Partition, m.Offset))
			c.next[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m.Offset + 1
			return nil
		})
	if c.out.Limited = errors.Is(err, context.DeadlineExceeded); err != nil && !c.out.Limited {
		return empty, err
	}
	if err == nil {
		maps.Copy(c.next, end)
	}
	shown := c.out
	shown.Causes = slices.Clone(c.out.Causes)
	slices.SortStableFunc(shown.Causes, func(a, b api.DeadLetterCause) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(b.LastUnixMS, a.LastUnixMS))
	})
	return shown, nil
}

// add counts a letter.
func (c *counted) add(l *dlq.Letter, replayed bool) {
	id := l.Cause()
	at := slices.IndexFunc(c.out.Causes, func(x api.DeadLetterCause) bool { return x.Cause == id })
	if at < 0 && len(c.out.Causes) >= causesMost {
		id = "" // counted together
		at = slices.IndexFunc(c.out.Causes, func(x api.DeadLetterCause) bool { return x.Cause == "" })
	}
	if at < 0 {
		at = len(c.out.Causes)
		c.out.Causes = append(c.out.Causes, api.DeadLetterCause{Cause: id, FirstUnixMS: l.TimestampMS})
	}
	x := &c.out.Causes[at]
	if replayed {
		x.Replayed++
		c.out.Replayed++
	} else {
		x.Records++
		c.out.Records++
	}
	x.FirstUnixMS = min(x.FirstUnixMS, l.TimestampMS)
	if l.TimestampMS >= x.LastUnixMS {
		x.LastUnixMS, x.Example = l.TimestampMS, api.Place{Topic: l.Topic, Partition: l.Partition, Offset: l.Offset}
		if id != "" {
			x.Connector, x.Stage, x.Reason = l.Connector, l.Stage, l.Reason
		}
	}
}

// ReplayLetters writes letters of a queue back to their topics.
func (dm *DeadLetterManager) ReplayLetters(
	ctx context.Context, topic string, in api.ReplayLetters,
) (*api.ReplayedLetters, error) {
	w := dm.cluster.wired()
	if len(w.dead[topic]) == 0 {
		return nil, fault.New(fault.NotFound, "No connector writes its dead letters to topic %s", topic)
	}
	if n := btoi(in.Cause != "") + btoi(len(in.Letters) > 0) + btoi(in.All); n != 1 {
		return nil, fault.New(fault.Invalid, "Set exactly one of the fields cause, letters and all to choose the dead letters")
	}
	if len(in.Letters) > chosenMost {
		return nil, fault.New(fault.Invalid, "letters has %d entries, but at most %d are allowed: choose them by their cause", len(in.Letters), chosenMost)
	}
	ctx, cancel := context.WithTimeout(ctx, replayTime)
	defer cancel()
	r, err := dm.kafka.readingOf(w, topic, "")
	if err != nil {
		return nil, err
	}
	replayed, err := dlq.ReadReplayed(ctx, dm.kafka.brokers(), dm.kafka.OffsetsTopic, topic)
	if err != nil {
		return nil, err
	}
	chosen := map[api.Letter]bool{}
	for _, l := range in.Letters {
		chosen[l] = true
	}
	found := 0
	s := dlq.Selection{Topic: topic, Partition: -1, To: -1, Wanted: func(l *dlq.Letter) bool {
		if len(chosen) > 0 {
			return chosen[api.Letter{Partition: l.Partition, Offset: l.Offset}]
		}
		return (in.All || l.Cause() == in.Cause) && !replayed.Has(l.Partition, l.Offset)
	}}
	a, err := kafka.NewAdmin(ctx, r.kafka)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	play := &dlq.Replay{Target: in.ToTopic, Dry: in.DryRun, Most: replayMost, Notes: dm.kafka.OffsetsTopic}
	if err := play.Run(ctx, r.kafka, a, &s); err != nil {
		if n := play.Written.Load(); n > 0 { // these are noted, so that a further request leaves them out
			return nil, fault.New(fault.Unavailable, "%d dead letters were replayed; send the request again for the others: %v", n, err)
		}
		return nil, err
	}
	for _, n := range play.Counts {
		found += n
	}
	more := found == replayMost
	return &api.ReplayedLetters{Records: play.Counts, More: more}, nil
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
