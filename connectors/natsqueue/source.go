package natsqueue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

var sourceEffects = configdef.RowEffects{
	Change: []string{Stream, Subject, "topic", KeyFrom, "gap.policy"},
	Stay:   []string{"max.poll.records", WorkQueue},
}

var sourceSpec = serverSpec().With(configdef.New(
	configdef.Key{Name: Stream, Type: configdef.String, Default: "", Importance: configdef.High, Group: queue.GroupMessage, Begin: true, Example: "ORDERS", Doc: "JetStream stream to read, from its oldest message on. Empty: a plain subscription to nats.subject, which loses messages while the task does not run."},
	configdef.Key{Name: Subject, Type: configdef.String, Default: "", Importance: configdef.High, Group: queue.GroupMessage, Example: "orders.>", Doc: "Subject to read; wildcards are allowed. Empty: all subjects of the stream."},
	queue.TopicKey("stream", "${stream}", "${stream} is replaced by the stream's name."),
	configdef.Key{Name: KeyFrom, Type: configdef.String, Default: "", Check: checkKeyFrom, Importance: configdef.High, Group: queue.GroupRecord, Example: "header:customer", Doc: "Source of the record's key: subject, or header:NAME. Empty: records have no key. Records with the same key keep their order."},
	queue.GapKey("What to do when the stream has deleted messages before the connector read them. The connector cannot check this if nats.subject selects only a part of the stream."),
	queue.BatchKey("500"),
	configdef.Key{
		Name: WorkQueue, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: queue.GroupMessage,
		Doc: "Whether the stream is a work queue. Only a pipeline needs it, because it reads other streams again.",
	},
).Declare(sourceEffects)).Cross(func(v configdef.Values) []configdef.Problem {
	var out []configdef.Problem
	if v.String(Stream) == "" && v.String(Subject) == "" {
		out = append(out, configdef.Problem{Key: Stream}.WithMessage("Set %s or %s.",
			configdef.Ref("nats.stream"), configdef.Ref("nats.subject")))
	} else if v.String(Stream) == "" && strings.Contains(v.String(queue.Topic), "${stream}") {
		out = append(out, configdef.Problem{Key: queue.Topic, Value: v.String(queue.Topic)}.
			WithMessage("Without %s, topic must be a plain topic name.", configdef.Ref("nats.stream")))
	}
	return out
})

func checkKeyFrom(text string) error {
	if header, ok := strings.CutPrefix(text, "header:"); ok && header != "" || text == "" || text == "subject" {
		return nil
	}
	return errors.New("the value must be subject or header:NAME")
}

func init() {
	connectors.Register(connectors.Plugin{
		Class: "nats-source", Kind: connectors.KindSource, Version: "1.0.0", Doc: "Reads a NATS JetStream stream into a topic, each message once; or a plain subject.", Spec: sourceSpec,
		KeyConverter: "bytes", ValueConverter: "bytes", CheckOffset: checkOffset,
		Validate: validate(sourceSpec, func(ctx context.Context, c *nats.Conn, v configdef.Values) error {
			if v.String(Stream) == "" {
				return nil
			}
			_, info, err := find(ctx, c, v.String(Stream))
			if err != nil {
				return err
			}
			return checkRetention(v, info)
		}),
		NewSource: func() connectors.SourceTask { return &source{} },
	})
}

// find looks a stream up.
func find(ctx context.Context, c *nats.Conn, name string) (jetstream.Stream, *jetstream.StreamInfo, error) {
	js, err := jetstream.New(c)
	if err != nil {
		return nil, nil, err
	}
	s, err := js.Stream(ctx, name)
	if err != nil {
		return nil, nil, &queue.KeyError{Key: Stream, Err: fmt.Errorf("stream %s: %w", name, denied(c, explain(err)))}
	}
	info := s.CachedInfo()
	if info.Config.Retention == jetstream.InterestPolicy {
		return nil, nil, &queue.KeyError{Key: Stream, Err: fmt.Errorf("stream %s deletes messages that its current consumers have read (retention interest), so the source would lose messages while its task does not run. Create a second stream with the retention limits and this stream as its source, and read the second stream", name)}
	}
	return s, info, nil
}

type source struct {
	v      configdef.Values
	log    *slog.Logger
	report func(map[string]string)
	conn   *nats.Conn
	stream jetstream.Stream // nil: a plain subscription
	queue  bool             // the stream deletes what is acknowledged
	made   string           // when the stream was
	silent bool             // the stored offset does not say what it is of

	consumer  jetstream.Consumer
	created   time.Time // of the consumer
	batch     jetstream.MessageBatch
	next      uint64 // number of the message that comes next, or a later one
	delivered uint64 // as the consumer counts
	// draining is true until the message with the sequence number drainedAt has been read.
	draining  bool
	drainedAt uint64

	plain *nats.Subscription
	in    chan *nats.Msg
	lost  int

	mu   sync.Mutex // guards: open
	open []jetstream.Msg

	read int64
}

var _ connectors.SourceTask = (*source)(nil)

func partition(stream string) map[string]any { return map[string]any{"stream": stream} }

func decode(stored map[string]any) (uint64, error) {
	if stored == nil {
		return 1, nil
	}
	n, err := queue.Number(stored["sequence"])
	if err != nil || n < 0 {
		return 0, fmt.Errorf(`the offset must be {"sequence":N}, with the number of the last message that was read, not %v`, stored)
	}
	return uint64(n) + 1, nil
}

func checkOffset(config map[string]string, o connectors.Offset) error {
	if o.Partition["stream"] != config[Stream] || len(o.Partition) != 1 || config[Stream] == "" {
		return fmt.Errorf(`the partition must be {"stream":%q}`, config[Stream])
	}
	_, err := decode(o.Position)
	return err
}

// Open implements connectors.SourceTask.
func (s *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	v, problems := sourceSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.log, s.report = v, tc.Logger, tc.Report
	var err error
	if s.conn, err = dial(ctx, v); err != nil {
		return err
	}
	if v.String(Stream) == "" {
		s.in = make(chan *nats.Msg, 8*v.Int(queue.Batch))
		if s.plain, err = s.conn.ChanSubscribe(v.String(Subject), s.in); err == nil {
			err = s.conn.FlushTimeout(5 * time.Second) // the server knows of it
		}
		return denied(s.conn, explain(err))
	}
	stored, err := tc.Offset(ctx, partition(v.String(Stream)))
	if err != nil {
		return fmt.Errorf("cannot read the stored offset: %w", err)
	}
	if s.next, err = decode(stored); err != nil {
		return err
	}
	var info *jetstream.StreamInfo
	if s.stream, info, err = find(ctx, s.conn, v.String(Stream)); err != nil {
		return err
	}
	if err := checkRetention(v, info); err != nil {
		return err
	}
	s.queue, s.made = info.Config.Retention == jetstream.WorkQueuePolicy, info.Created.UTC().Format(time.RFC3339Nano)
	s.silent = s.queue && stored != nil && stored["subject"] == nil && stored["created"] == nil
	if s.queue && !s.silent && (stored["subject"] != v.String(Subject) || stored["created"] != s.made) {
		s.next = 1 // I2: below the stored number may be what was never read, and to acknowledge it would delete it
	}
	if stored == nil && !s.queue {
		s.next = max(info.State.FirstSeq, 1) // messages that have expired before the first start are no gap
	}
	if stored != nil {
		made, _ := stored["created"].(string)
		if err := s.complete(info, made); err != nil {
			return err
		}
	}
	return denied(s.conn, s.consume(ctx, tc.Connector))
}

// complete looks whether what comes next is still there (I5). made is when the stream was that the offset is of; empty: it does not say.
func (s *source) complete(info *jetstream.StreamInfo, made string) error {
	var what string
	switch {
	case !s.queue && made != "" && made != s.made:
		what = fmt.Sprintf("stream %s was created again at %s, but the stored offset belongs to the earlier stream", info.Config.Name, s.made)
	case info.State.LastSeq+1 < s.next:
		what = fmt.Sprintf("stream %s ends at %d, but Millrace has read up to %d: the stream was created again", info.Config.Name, info.State.LastSeq, s.next-1)
	case !s.queue && s.v.String(Subject) == "" && info.State.FirstSeq > s.next:
		what = fmt.Sprintf("the server deleted messages %d to %d of stream %s before Millrace had read them: raise the stream's limits", s.next, info.State.FirstSeq-1, info.Config.Name)
	default:
		return nil
	}
	if s.v.String(queue.Gap) == queue.GapFail {
		return configdef.Errorf("%s; with %s=%s the source continues with the existing messages", what,
			configdef.Ref(queue.Gap), queue.GapContinue)
	}
	s.log.Warn("messages of a stream are missing; the connector continues", "stream", info.Config.Name, "err", what)
	s.next = max(info.State.FirstSeq, 1)
	return nil
}

// consume makes the task's own consumer. One that an older task has left is replaced: what it had and did not acknowledge comes again, first.
func (s *source) consume(ctx context.Context, connector string) error {
	c := jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: s.next, FilterSubject: s.v.String(Subject), InactiveThreshold: time.Minute, MemoryStorage: true}
	if s.queue {
		c.Name = "millrace-" + strings.Map(func(r rune) rune {
			if strings.ContainsRune(" .*>/\\", r) {
				return '_'
			}
			return r
		}, connector)
		c.AckPolicy, c.DeliverPolicy, c.OptStartSeq, c.AckWait, c.MaxAckPending = jetstream.AckExplicitPolicy, jetstream.DeliverAllPolicy, 0, time.Hour, 20*int(s.v.Int(queue.Batch))
		if err := s.stream.DeleteConsumer(ctx, c.Name); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
			return explain(err)
		}
	}
	var err error
	if s.consumer, err = s.stream.CreateConsumer(ctx, c); err != nil {
		return fmt.Errorf("cannot create a consumer of stream %s: %w", s.v.String(Stream), explain(err))
	}
	s.created = s.consumer.CachedInfo().Created
	return nil
}

// Poll implements connectors.SourceTask.
func (s *source) Poll(ctx context.Context) (*connectors.Batch, error) {
	if s.stream == nil {
		return s.listen(ctx)
	}
	// Users and earlier releases store such offsets. The task completes one at once, so that it notices
	// a later change of the subject or stream (I2).
	if s.silent {
		s.silent = false
		return &connectors.Batch{Offset: s.offset()}, nil
	}
	for {
		if s.conn.IsClosed() {
			return nil, errGone
		}
		if err := denied(s.conn, nil); err != nil {
			return nil, err
		}
		if s.draining {
			if drained, err := s.drained(ctx); drained || err != nil {
				return &connectors.Batch{Drained: drained}, err
			}
		}
		if s.batch == nil {
			var err error
			if s.batch, err = s.consumer.Fetch(int(s.v.Int(queue.Batch)), jetstream.FetchMaxWait(2*time.Second)); err != nil {
				return nil, explain(err)
			}
		}
		select {
		case m, ok := <-s.batch.Messages():
			if !ok {
				err := s.batch.Error()
				s.batch = nil
				if err != nil && !errors.Is(err, nats.ErrTimeout) && !errors.Is(err, jetstream.ErrNoMessages) {
					return nil, explain(err)
				}
				continue
			}
			b, err := s.gather(ctx, m)
			if b != nil || err != nil {
				return b, err
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// gather makes a batch of a message and of what else is there; nil: it was all there before.
func (s *source) gather(ctx context.Context, m jetstream.Msg) (*connectors.Batch, error) {
	b := &connectors.Batch{}
	for m != nil {
		if err := s.take(ctx, b, m); err != nil {
			return nil, err
		}
		select {
		case m = <-s.batch.Messages(): // nil: it has ended
		default:
			m = nil
		}
	}
	if len(b.Records) == 0 {
		return nil, nil
	}
	b.Offset = s.offset()
	s.tell()
	return b, nil
}

// offset is the place after what was read. That of a queue says what it is of.
func (s *source) offset() connectors.Offset {
	o := connectors.Offset{Partition: partition(s.v.String(Stream)), Position: map[string]any{"sequence": int64(s.next - 1), "created": s.made}}
	if s.queue {
		o.Position["subject"] = s.v.String(Subject)
	}
	return o
}

func (s *source) take(ctx context.Context, b *connectors.Batch, m jetstream.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return err
	}
	if s.delivered++; meta.Sequence.Consumer != s.delivered { // I2: the stream is asked again from the last that came
		return connectors.Retriable(fmt.Errorf("the source received delivery %d instead of %d: some messages were lost on the way", meta.Sequence.Consumer, s.delivered))
	}
	at := meta.Sequence.Stream
	if at < s.next { // its record is durable, and the acknowledgement was lost
		return explain(m.Ack())
	}
	if at > s.next && !s.queue && s.v.String(Subject) == "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTime) // a poll that ends would lose b
		defer cancel()
		info, err := s.stream.Info(ctx)
		if err != nil {
			return explain(err)
		}
		if err := s.complete(info, s.made); err != nil {
			return err
		}
	}
	s.next = at + 1
	if s.queue {
		s.mu.Lock()
		s.open = append(s.open, m)
		s.mu.Unlock()
	}
	s.add(b, m.Subject(), m.Headers(), m.Data(), meta.Timestamp.UnixMilli())
	return nil
}

func (s *source) add(b *connectors.Batch, subject string, h nats.Header, data []byte, ms int64) {
	r := record.Record{Topic: strings.ReplaceAll(s.v.String(queue.Topic), "${stream}", s.v.String(Stream)), Partition: record.AnyPartition, Value: slices.Concat([]byte{}, data), TimestampMS: ms}
	names := make([]string, 0, len(h))
	for name := range h {
		names = append(names, name)
	}
	slices.Sort(names)
	from := s.v.String(KeyFrom)
	for _, name := range names {
		for _, v := range h[name] {
			r.Headers = append(r.Headers, record.Header{Key: name, Value: []byte(v)})
			if from == "header:"+name {
				r.Key = []byte(v)
			}
		}
	}
	r.Headers = append(r.Headers, record.Header{Key: "nats.subject", Value: []byte(subject)})
	if from == "subject" {
		r.Key = []byte(subject)
	}
	b.Records = append(b.Records, r)
	s.read++
}

// listen is Poll for a plain subscription. There is no place to go on from.
func (s *source) listen(ctx context.Context) (*connectors.Batch, error) {
	b := &connectors.Batch{}
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for {
		select {
		case m := <-s.in:
			for n := int64(1); m != nil; n++ {
				s.add(b, m.Subject, m.Header, m.Data, 0)
				select {
				case m = <-s.in:
				default:
					m = nil
				}
				if n >= s.v.Int(queue.Batch) && m != nil {
					s.add(b, m.Subject, m.Header, m.Data, 0)
					break
				}
			}
			if lost, err := s.plain.Dropped(); err == nil && lost > s.lost { // I5
				s.log.Warn("messages arrived faster than the connector could write them; some are lost", "subject", s.v.String(Subject), "lost", lost-s.lost)
				s.lost = lost
			}
			s.tell()
			return b, nil
		case <-look.C:
			if s.conn.IsClosed() {
				return nil, errGone
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *source) tell() {
	if s.report != nil {
		s.report(map[string]string{"read": strconv.FormatInt(s.read, 10), "sequence": strconv.FormatUint(max(s.next, 1)-1, 10), "lost": strconv.Itoa(s.lost)})
	}
}

// Committed implements connectors.SourceTask: a stream that is a queue may forget what is durable (I2).
func (s *source) Committed(_ context.Context, o connectors.Offset) error {
	if !s.queue {
		return nil
	}
	upTo, err := decode(o.Position)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.open) > 0 {
		meta, err := s.open[0].Metadata()
		if err != nil || meta.Sequence.Stream >= upTo {
			return err
		}
		if err := s.open[0].Ack(); err != nil {
			return explain(err)
		}
		s.open = s.open[1:]
	}
	return nil
}

// Close implements connectors.SourceTask.
func (s *source) Close() error {
	if s.conn != nil {
		if s.consumer != nil && !s.conn.IsClosed() { // else the server forgets it after a minute. An acknowledgement that it has not seen yet is lost: the stored offset knows
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			// After a freeze, the name may belong to the consumer of the task's next owner.
			if now, err := s.consumer.Info(ctx); err == nil && now.Created.Equal(s.created) {
				_ = s.stream.DeleteConsumer(ctx, now.Name)
			}
			cancel()
		}
		s.conn.Close()
	}
	return nil
}
