package kafkamirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

type source struct {
	v                configdef.Values
	tc               connectors.SourceContext
	log              *slog.Logger
	include, exclude *regexp.Regexp
	own              map[string]bool // topics of this cluster that no copy may be
	// tables is true if the worker makes tables of the records. They then keep the names of their
	// topics.
	tables     bool
	drainAsked atomic.Bool

	pending queue.Pending
	// The rest is the pending read's while there is one.
	admin    *kafka.Admin
	consumer *alignedConsumer
	fresh    bool      // nothing was ever copied
	same     bool      // the source is the cluster that the copies go to
	looked   time.Time // for new topics
	ready    []*connectors.Batch
	told     map[kafka.TopicPartition]int64 // up to where the last offset says, by partition
	copied   int64
	ends     map[kafka.TopicPartition]int64 // that a Drain waits for; nil: none does
}

var _ connectors.SourceTask = (*source)(nil)

// Open implements connectors.SourceTask.
func (s *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.tc, s.log, s.fresh, s.told, s.own = v, tc, tc.Logger, true, map[kafka.TopicPartition]int64{}, ownTopics(tc.Config)
	s.tables = strings.EqualFold(tc.Config[connectors.TableEventsKey], "true")
	names := kafka.NamesOf(tc.ClusterID)
	s.own[names.Offsets("")], s.own[names.Ledger("")] = true, true
	if err := checkOwn(v, s.own); err != nil {
		return err
	}
	var err error
	if s.include, err = patterns(v.List(Topics)); err != nil {
		return err
	}
	if s.exclude, err = patterns(v.List(Exclude)); err != nil {
		return err
	}
	c, err := sourceCluster(ctx, v)
	if err != nil {
		return err
	}
	if s.admin, err = kafka.NewAdmin(ctx, c); err != nil {
		return explain(err)
	}
	if err := s.checkLoop(ctx); err != nil {
		return err
	}
	open := func(ctx context.Context) (*kafka.Consumer, error) {
		return kafka.NewConsumer(ctx, c, kafka.ConsumerOptions{MaxBytes: int32(v.Int(FetchBytes))})
	}
	consumer, err := open(ctx)
	if err != nil {
		return explain(err)
	}
	s.consumer = &alignedConsumer{
		Consumer: consumer, admin: s.admin, open: open,
		waiting: map[kafka.TopicPartition]*kafka.Fetched{}, ends: map[kafka.TopicPartition]int64{},
	}
	return s.look(ctx)
}

// checkLoop refuses to copy topics into themselves.
func (s *source) checkLoop(ctx context.Context) error {
	if s.tc.Cluster == nil {
		return nil
	}
	from, err := s.admin.ClusterID(ctx)
	if err != nil {
		return explain(err)
	}
	to, err := s.tc.Cluster.ID(ctx)
	s.same = err == nil && from == to && from != ""
	if s.same && simple(s.v.String(Policy)) == simple(identityPolicy) {
		return configdef.Errorf("%s points to this same cluster; with %s, the source would copy each record into its "+
			"own topic without end", configdef.Ref(Brokers), simple(identityPolicy))
	}
	return err
}

// copyOf names the copy of a topic.
func copyOf(v configdef.Values, topic string) string {
	if simple(v.String(Policy)) == simple(identityPolicy) {
		return topic
	}
	return v.String(Alias) + v.String(Separator) + topic
}

func (s *source) copyOf(topic string) string {
	if s.tables {
		return topic
	}
	return copyOf(s.v, topic)
}

// wanted: copies of our own topics are not copied back, nor copies of copies within a cluster, nor anything into the topics in which this one keeps how far its
// connectors are: they would go on at another cluster's places.
func (s *source) wanted(topic string) bool {
	if s.same && strings.HasPrefix(topic, s.copyOf("")) || s.own[s.copyOf(topic)] {
		return false
	}
	ours := strings.HasPrefix(topic, s.v.String(Target)+s.v.String(Separator))
	if s.tables {
		ours = topic == s.tc.Config[connectors.StreamTopicKey] || topic == s.tc.Config["errors.deadletterqueue.topic.name"]
	}
	return s.include != nil && s.include.MatchString(topic) && (s.exclude == nil || !s.exclude.MatchString(topic)) && !ours
}

// look finds topics and partitions that are new, makes their copies, and has them read.
func (s *source) look(ctx context.Context) error {
	sizes, err := s.admin.TopicSizes(ctx)
	if err != nil {
		return explain(fmt.Errorf("cannot list topics: %w", err))
	}
	now, known := s.consumer.Positions(), map[string]int32{}
	for tp, at := range now {
		known[tp.Topic]++
		if at.Next > s.told[tp] { // passed without a record to copy
			s.ready = append(s.ready, &connectors.Batch{Offset: s.upTo(tp, at.Next)})
		}
	}
	found, changed := map[kafka.TopicPartition]int64{}, false
	for _, topic := range slices.Sorted(maps.Keys(sizes)) {
		if !s.wanted(topic) {
			continue
		}
		n := sizes[topic]
		if n != known[topic] { // nothing is copied meanwhile, and a question for each topic takes long where they are many and far away
			n, err = s.admin.Partitions(ctx, topic)
			if errors.Is(err, kafka.ErrUnknownTopic) {
				continue // deleted meanwhile
			}
			if err != nil {
				return explain(fmt.Errorf("cannot read the partitions of %s: %w", topic, err))
			}
		}
		grown := false
		for p := range n {
			tp := kafka.TopicPartition{Topic: topic, Partition: p}
			if at, had := now[tp]; had {
				found[tp] = at.Next
			} else {
				found[tp], grown = -1, true
			}
		}
		changed = changed || grown
		if grown {
			if err := s.prepare(ctx, topic, n); err != nil {
				return err
			}
		}
	}
	if err := s.begin(ctx, found); err != nil {
		return err
	}
	if changed || len(found) != len(now) {
		s.consumer.Assign(found)
	}
	s.looked = time.Now()
	return nil
}

// kept are the settings that a copy takes over: those that say what it holds.
var kept = []string{"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms", "max.message.bytes"}

// prepare makes the copy of a topic, or gives it more partitions.
func (s *source) prepare(ctx context.Context, topic string, partitions int32) error {
	if s.tc.Cluster == nil {
		return nil
	}
	settings := map[string]string{}
	if s.v.Bool(SyncConfig) {
		all, err := s.admin.TopicSettings(ctx, topic)
		if err != nil {
			return explain(err)
		}
		for _, k := range kept {
			if v, ok := all[k]; ok && v != "" {
				settings[k] = v
			}
		}
	}
	return s.tc.Cluster.EnsureTopic(ctx, s.copyOf(topic), partitions, settings)
}

// begin finds where to read the partitions that have -1.
func (s *source) begin(ctx context.Context, found map[kafka.TopicPartition]int64) error {
	var mu sync.Mutex // guards: stored
	stored := map[kafka.TopicPartition]int64{}
	topics := map[string]bool{}
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(64) // they share one read of the offsets
	for tp, next := range found {
		if next >= 0 {
			continue
		}
		topics[tp.Topic] = true
		g.Go(func() error {
			o, err := s.tc.Offset(each, s.partition(tp))
			if err != nil || o == nil {
				return err
			}
			last, err := queue.Number(o["offset"])
			if err != nil {
				return fmt.Errorf("cannot read the stored offset of %v: %w", tp, err)
			}
			mu.Lock()
			defer mu.Unlock()
			stored[tp] = last + 1
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("cannot read the stored offsets: %w", err)
	}
	s.fresh = s.fresh && len(stored) == 0
	latest := s.fresh && s.v.String(Reset) == "latest"
	for topic := range topics {
		first, err := s.admin.ListOffsets(ctx, topic, kafka.Earliest)
		if err != nil {
			return explain(err)
		}
		end, err := s.admin.ListOffsets(ctx, topic, kafka.Latest)
		if err != nil {
			return explain(err)
		}
		for tp, lowest := range first {
			if next, ok := found[tp]; !ok || next >= 0 {
				continue
			}
			next, had := stored[tp]
			switch {
			case !had && latest:
				// Stored at once: what comes while the task is away is not older than the connector.
				found[tp] = end[tp]
				s.ready = append(s.ready, &connectors.Batch{Offset: s.offset(tp, end[tp]-1)})
			case !had:
				found[tp] = lowest
			default:
				if found[tp], err = s.resume(tp, next, lowest, end[tp]); err != nil {
					return err
				}
			}
		}
	}
	for tp, next := range found {
		if _, had := s.told[tp]; !had {
			s.told[tp] = next
		}
	}
	s.fresh = false
	return nil
}

// resume looks whether what comes after the stored offset is still there (I5).
func (s *source) resume(tp kafka.TopicPartition, next, lowest, end int64) (int64, error) {
	var what string
	switch {
	case next < lowest:
		what = fmt.Sprintf("the source cluster deleted records %[2]d to %[3]d of %[1]v before Millrace had copied them: raise retention.ms there", tp, next, lowest-1)
	case next > end:
		what = fmt.Sprintf("%v ends at offset %d, but Millrace has already copied %d records: the topic was created again, or has lost its newest records", tp, end, next)
	default:
		return next, nil
	}
	if s.v.String(queue.Gap) == queue.GapFail {
		return 0, configdef.Errorf("%s; with %s=%s the source continues with the existing records", what,
			configdef.Ref(queue.Gap), queue.GapContinue)
	}
	s.log.Warn("records are missing in the source cluster; the connector continues", "topic", tp.Topic, "partition", tp.Partition, "err", what)
	return lowest, nil
}

func (s *source) partition(tp kafka.TopicPartition) map[string]any {
	return map[string]any{"cluster": s.v.String(Alias), "partition": int64(tp.Partition), "topic": tp.Topic}
}

func (s *source) offset(tp kafka.TopicPartition, last int64) connectors.Offset {
	return connectors.Offset{Partition: s.partition(tp), Position: map[string]any{"offset": last}}
}

// upTo is the offset when all before next is done. Control records and aborted transactions count, too: when retention has deleted them, what was done
// before them alone would look like a gap.
func (s *source) upTo(tp kafka.TopicPartition, next int64) connectors.Offset {
	s.told[tp] = next
	return s.offset(tp, next-1)
}

func checkOffset(config map[string]string, o connectors.Offset) error {
	alias := config[Alias]
	if alias == "" {
		alias = "source"
	}
	topic, _ := o.Partition["topic"].(string)
	if n, err := queue.Number(o.Partition["partition"]); err != nil || n < 0 || topic == "" || o.Partition["cluster"] != alias || len(o.Partition) != 3 {
		return fmt.Errorf(`the partition must be {"cluster":%q,"topic":…,"partition":…}`, alias)
	}
	if o.Position == nil {
		return nil
	}
	if _, err := queue.Number(o.Position["offset"]); err != nil {
		return errors.New(`the offset must be {"offset":N}, where N is the offset of the last copied record`)
	}
	return nil
}

// Poll implements connectors.SourceTask.
func (s *source) Poll(ctx context.Context) (*connectors.Batch, error) {
	return s.pending.Poll(ctx, s.next)
}

func (s *source) next(ctx context.Context) (*connectors.Batch, error) {
	interval := time.Duration(s.v.Int(Refresh)) * time.Second
	for len(s.ready) == 0 {
		if err := s.followDrain(ctx); err != nil {
			return nil, endOf(ctx, err)
		} else if len(s.ready) > 0 {
			break
		}
		if time.Since(s.looked) > interval {
			if err := s.look(ctx); err != nil {
				return nil, endOf(ctx, err)
			}
			continue
		}
		if m := s.consumer.dueTruncation(); m != nil {
			if err := s.addTruncation(ctx, m); err != nil {
				return nil, err
			}
			continue
		}
		wait, cancel := context.WithTimeout(ctx, drainDelayMax)
		msgs, err := s.consumer.Poll(wait)
		timeout := wait.Err() != nil
		cancel()
		if err != nil {
			if timeout && ctx.Err() == nil {
				continue
			}
			// A retry would skip the records that have taken the offsets of lost ones.
			if errors.Is(err, kafka.ErrLost) && s.v.String(queue.Gap) == queue.GapFail {
				return nil, fmt.Errorf("in the source cluster, %w; set the source's offsets back to before the loss", err)
			}
			return nil, endOf(ctx, explain(err))
		}
		if s.tables {
			if msgs, err = s.consumer.stopAtTruncations(ctx, msgs); err != nil {
				return nil, endOf(ctx, explain(err))
			}
		}
		s.sort(msgs)
	}
	b := s.ready[0]
	s.ready = s.ready[1:]
	return b, nil
}

func endOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// sort makes a batch of each partition's messages, which come in order.
func (s *source) sort(msgs []kafka.Fetched) {
	at := map[kafka.TopicPartition]*connectors.Batch{}
	for i := range msgs {
		m := &msgs[i]
		tp := kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}
		b := at[tp]
		if b == nil {
			b = &connectors.Batch{}
			at[tp] = b
			s.ready = append(s.ready, b)
		}
		r := record.Record{Topic: s.copyOf(m.Topic), Partition: m.Partition, TimestampMS: m.TimestampMS, KeepTime: true}
		if m.Key != nil {
			r.Key = m.Key
		}
		if m.Value != nil {
			r.Value = m.Value
		}
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, record.Header{Key: h.Key, Value: h.Value})
		}
		b.Records = append(b.Records, r)
	}
	if len(msgs) == 0 {
		return
	}
	now := s.consumer.Positions()
	for tp, b := range at {
		b.Offset = s.upTo(tp, now[tp].Next)
	}
	s.copied += int64(len(msgs))
	if s.tc.Report != nil {
		lag := int64(0)
		for _, p := range now {
			lag += max(0, p.Lag)
		}
		s.tc.Report(map[string]string{"partitions": strconv.Itoa(len(now)), "copied": strconv.FormatInt(s.copied, 10), "lag": strconv.FormatInt(lag, 10)})
	}
}

// Committed implements connectors.SourceTask: the source cluster keeps its records for as long as its topics say.
func (s *source) Committed(context.Context, connectors.Offset) error { return nil }

// Close implements connectors.SourceTask.
func (s *source) Close() error {
	s.pending.Close()
	var err error
	if s.consumer != nil {
		err = s.consumer.Close()
	}
	if s.admin != nil {
		err = errors.Join(err, s.admin.Close())
	}
	return err
}
