package rabbitqueue

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

var sourceEffects = configdef.RowEffects{
	Change: []string{Queue, Stream, "topic", KeyFrom, "gap.policy"},
	Stay:   []string{Prefetch, Limit},
}

var sourceSpec = server.Spec().With(configdef.New(
	configdef.Key{Name: Queue, Type: configdef.String, Required: true, Importance: configdef.High, Group: queue.GroupMessage, Example: "orders", Doc: "Queue or stream to read. It must exist. Nobody else can read a queue at the same time, because that would break the order; a stream can have several readers."},
	configdef.Key{Name: Stream, Type: configdef.Boolean, Default: "false", Importance: configdef.High, Group: queue.GroupMessage, Doc: "Whether rabbitmq.queue is a stream. The connector reads a stream by message number, from its beginning."},
	queue.TopicKey("queue", "${queue}", "${queue} is replaced by the queue's name."),
	configdef.Key{
		Name: KeyFrom, Type: configdef.String, Default: "", Check: checkKeyFrom, Importance: configdef.High, Group: queue.GroupRecord, Example: "header:customer",
		Doc: "Source of the record's key: routing-key, message-id, correlation-id, or header:NAME. Empty: records have no key. Records with the same key keep their order.",
	},
	configdef.Key{
		Name: Prefetch, Type: configdef.Int, Default: "200", HasMin: true, Min: 1, HasMax: true, Max: 65535, Importance: configdef.Medium, Group: queue.GroupMessage,
		Doc: "Largest number of messages that the connector has received but not yet stored in Kafka. It limits the memory, and the number of duplicates after a failure.",
	},
	configdef.Key{
		Name: Limit, Type: configdef.Int, Default: "20", HasMin: true, Importance: configdef.Low, Group: queue.GroupMessage,
		Doc: "The quorum queue's x-delivery-limit: how often the queue redelivers a message before it deletes it. Shortly before that, the connector stops a task that keeps failing, and then allows one attempt for each manual restart. 0: the queue has no limit, as on servers older than RabbitMQ 4 by default.",
	},
	queue.GapKey("What to do when a stream has deleted messages before the connector read them, or was created again."),
).Declare(sourceEffects))

func checkKeyFrom(text string) error {
	if header, ok := strings.CutPrefix(text, "header:"); ok && header != "" || slices.Contains([]string{"", "routing-key", "message-id", "correlation-id"}, text) {
		return nil
	}
	return errors.New("the value must be routing-key, message-id, correlation-id or header:NAME")
}

func init() {
	connectors.Register(connectors.Plugin{
		Class: "rabbitmq-source", Kind: connectors.KindSource, Version: "1.0.0", Doc: "Reads a RabbitMQ queue or stream into a topic, and acknowledges messages that are durable there.", Spec: sourceSpec,
		KeyConverter: "bytes", ValueConverter: "bytes", CheckOffset: checkOffset,
		Validate: validate(sourceSpec, func(l *link, v configdef.Values) error {
			if _, err := l.ch.QueueDeclarePassive(v.String(Queue), true, false, false, false, nil); err != nil {
				return &queue.KeyError{Key: Queue, Err: explain(err)}
			}
			return nil
		}),
		NewSource: func() connectors.SourceTask { return &source{} },
	})
}

type source struct {
	v        configdef.Values
	name     string
	log      *slog.Logger
	report   func(map[string]string)
	link     *link
	session  string // of the link: tags count from 1 on each
	limit    int64  // of returns, after which the server deletes a message; 0: none
	consumer string // its name at the server
	messages <-chan amqp.Delivery
	stream   bool
	next     int64 // number of the message that comes next in a stream
	// marks are of the last messages, whose acknowledgement the server may not have got.
	marks            []string
	read, again, had int64
	// silence is how long a stream may take to show a message that it has.
	silence time.Duration
	// polled is the last delivery tag. draining is true from a Drain until it has reached drainedAt.
	polled, drainedAt uint64
	draining          bool
	// emptied is true when the client has received all messages that the queue had at the Drain.
	emptied bool
}

var _ connectors.SourceTask = (*source)(nil)

func partition(name string) map[string]any { return map[string]any{"queue": name} }

// Open implements connectors.SourceTask.
func (s *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	v, problems := sourceSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.name, s.stream, s.log, s.report = v, v.String(Queue), v.Bool(Stream), tc.Logger, tc.Report
	s.silence = cmp.Or(s.silence, 5*time.Second)
	stored, err := tc.Offset(ctx, partition(s.name))
	if err != nil {
		return fmt.Errorf("cannot read the stored offset: %w", err)
	}
	if err := s.resume(stored); err != nil {
		return err
	}
	if s.link, err = dial(ctx, v); err != nil {
		return err
	}
	s.session = strconv.FormatInt(time.Now().UnixNano(), 36)
	if s.limit = v.Int(Limit); !v.IsSet(Limit) && s.link.major() < 4 {
		s.limit = 0
	}
	defer s.link.bounded(ctx)()
	if err := s.link.ch.Qos(int(v.Int(Prefetch)), 0, false); err != nil {
		return explain(err)
	}
	var from amqp.Table
	if s.stream {
		if s.next > 0 {
			if err := s.complete(); err != nil {
				return err
			}
		}
		from = amqp.Table{"x-stream-offset": s.next}
	}
	s.consumer = "millrace-" + tc.Connector
	if err := s.alone(); err != nil {
		return err
	}
	if s.messages, err = s.link.ch.Consume(s.name, s.consumer, false, !s.stream, false, false, from); err != nil {
		return fmt.Errorf("queue %s: %w", s.name, explain(err))
	}
	return nil
}

// alone says who else reads the queue. Quorum queues let several consumers in even where each wants to be the only one,
// and an earlier worker's may live on for a moment after its death: messages that it gets come back later, out of
// order.
func (s *source) alone() error {
	if s.stream {
		return nil
	}
	q, err := s.link.ch.QueueDeclarePassive(s.name, true, false, false, false, nil)
	switch {
	case err != nil:
		return fmt.Errorf("queue %s: %w", s.name, explain(err))
	case q.Consumers > 0:
		return connectors.Retriable(fmt.Errorf("queue %s: %w", s.name, errOtherConsumer))
	}
	return nil
}

func (s *source) resume(stored map[string]any) error {
	if n, ok := stored["next"]; ok {
		var err error
		if s.next, err = queue.Number(n); err != nil {
			return fmt.Errorf(`the field "next" of the stored offset is invalid: %w`, err)
		}
	}
	text, _ := stored["marks"].(string)
	s.marks = strings.Fields(text)
	return nil
}

// complete looks whether the stream still has what follows the last message that was read, and moves to where it goes on (I5). The server would begin elsewhere, and say
// nothing. Numbers tell little, for some belong to no message. But a stream is shortened from its beginning: while it has the last message, it has all behind it.
func (s *source) complete() error {
	at, err := s.find(s.next - 1)
	var what string
	switch {
	case err != nil:
		return err
	case at == beyond:
		what, at = fmt.Sprintf("stream %s ends before message %d, which Millrace has read: the stream was created again, or lost its newest messages. If the source continues, it reads the stream from its beginning", s.name, s.next-1), 0
	case at <= s.next+1: // the server may have written one entry of its own between the last message and the next
		return nil
	default:
		what = fmt.Sprintf("the server deleted messages %d to %d of stream %s before Millrace had read them: raise the stream's limits (x-max-age, x-max-length-bytes)", s.next, at-1, s.name)
	}
	if s.v.String(queue.Gap) == queue.GapFail {
		return configdef.Errorf("%s; with %s=%s the source continues with the existing messages", what,
			configdef.Ref(queue.Gap), queue.GapContinue)
	}
	s.log.Warn("messages of a stream are missing; the connector continues", "stream", s.name, "err", what)
	s.next = at
	return nil
}

// beyond is the place of a message behind the end of a stream.
const beyond = -1

// find returns the number of the first message that the stream has from a place on. Who asks for what is behind the end gets nothing, so that its beginning is read, too:
// a stream that shows no message at all is new, or not ready.
func (s *source) find(place int64) (int64, error) {
	defer time.AfterFunc(4*s.silence, func() { _ = s.link.raw.Close() }).Stop() // the driver's calls know no limit
	ch, err := s.link.conn.Channel()
	if err != nil {
		return 0, explain(err)
	}
	defer ch.Close()
	if err := ch.Qos(1, 0, false); err != nil {
		return 0, explain(err)
	}
	from, err := ch.Consume(s.name, "", false, false, false, false, amqp.Table{"x-stream-offset": place})
	if err != nil {
		return 0, fmt.Errorf("queue %s: %w", s.name, explain(err))
	}
	first, err := ch.Consume(s.name, "", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	if err != nil {
		return 0, fmt.Errorf("queue %s: %w", s.name, explain(err))
	}
	has := false
	limit := time.NewTimer(s.silence)
	defer limit.Stop()
	for {
		select {
		case d, ok := <-from:
			if at, numbered := d.Headers["x-stream-offset"].(int64); ok && numbered {
				return at, nil
			}
			return 0, connectors.Retriable(fmt.Errorf("stream %s was closed", s.name))
		case _, has = <-first:
			first = nil
			limit.Reset(s.silence)
		case <-limit.C:
			if has {
				return beyond, nil
			}
			return 0, connectors.Retriable(fmt.Errorf("stream %s shows no messages, but Millrace has read message %d: the stream is not ready, or was created again and is empty", s.name, place))
		}
	}
}

func checkOffset(config map[string]string, o connectors.Offset) error {
	if o.Partition["queue"] != config[Queue] || len(o.Partition) != 1 {
		return fmt.Errorf(`the partition must be {"queue":%q}`, config[Queue])
	}
	return (&source{}).resume(o.Position)
}

// Poll implements connectors.SourceTask: all that is there, at most what may be under way.
func (s *source) Poll(ctx context.Context) (*connectors.Batch, error) {
	quiet, err := s.awaitDrain(ctx)
	if err != nil {
		return nil, err
	}
	b := &connectors.Batch{}
	var tag uint64
	for n := int64(0); n < s.v.Int(Prefetch); n++ {
		var d amqp.Delivery
		var ok bool
		if n == 0 {
			select {
			case d, ok = <-s.messages:
			case <-quiet:
				s.draining = false
				return &connectors.Batch{Drained: true}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		} else {
			select {
			case d, ok = <-s.messages:
			default:
				n = s.v.Int(Prefetch)
				continue
			}
		}
		if !ok {
			if tag == 0 {
				return nil, s.link.why()
			}
			break
		}
		tag = d.DeliveryTag
		if err := s.take(b, &d); err != nil {
			return nil, err
		}
	}
	s.polled, b.Drained = tag, s.draining && tag >= s.drainedAt
	s.draining = s.draining && !b.Drained
	position := map[string]any{"marks": strings.Join(s.marks, " "), "session": s.session, "tag": int64(tag)}
	if s.stream {
		position = map[string]any{"next": s.next}
		// The server only wants to know that it may send more.
		if err := s.link.ch.Ack(tag, true); err != nil {
			return nil, s.link.explain(err)
		}
	}
	b.Offset = connectors.Offset{Partition: partition(s.name), Position: position}
	if s.report != nil {
		s.report(map[string]string{"read": strconv.FormatInt(s.read, 10), "redelivered": strconv.FormatInt(s.again, 10), "known": strconv.FormatInt(s.had, 10)})
	}
	return b, nil
}

// take adds a message to a batch, unless its record is durable.
func (s *source) take(b *connectors.Batch, d *amqp.Delivery) error {
	if at, ok := d.Headers["x-stream-offset"].(int64); ok {
		if !s.stream {
			return configdef.Errorf("%s is a stream; set %s=true", s.name, configdef.Ref(Stream))
		}
		if at < s.next { // a stream is sent in chunks, the first of which may begin earlier
			return nil
		}
		if s.next > 0 && at > s.next+1 { // a reader that falls behind is moved on
			if err := s.complete(); err != nil {
				return err
			}
		}
		s.next = at + 1
	}
	if d.DeliveryTag == 1 { // none has come back more often
		if err := s.spare(d); err != nil {
			return err
		}
	}
	if d.Redelivered {
		s.again++
	}
	if d.MessageId != "" && !s.stream {
		m := mark(d.MessageId)
		if d.Redelivered && slices.Contains(s.marks, m) {
			s.had++
			return nil
		}
		s.marks = append(s.marks, m)
		s.marks = s.marks[max(0, len(s.marks)-int(s.v.Int(Prefetch))):]
	}
	r := record.Record{Topic: strings.ReplaceAll(s.v.String(queue.Topic), "${queue}", s.name), Partition: record.AnyPartition, Value: d.Body}
	if d.Body == nil {
		r.Value = []byte{}
	}
	if at := d.Timestamp; !d.Timestamp.IsZero() {
		// AMQP has seconds there, and many write milliseconds.
		if r.TimestampMS = queue.Time(at.UnixMilli()); at.Unix() > 1e11 {
			r.TimestampMS = queue.Time(at.Unix())
		}
	}
	var err error
	if r.Headers, err = headers(d); err != nil {
		return err
	}
	switch from := s.v.String(KeyFrom); from {
	case "":
	case "routing-key":
		r.Key = []byte(d.RoutingKey)
	case "message-id":
		r.Key = []byte(d.MessageId)
	case "correlation-id":
		r.Key = []byte(d.CorrelationId)
	default:
		if v, ok := d.Headers[strings.TrimPrefix(from, "header:")]; ok {
			if r.Key, err = text(v); err != nil {
				return err
			}
		}
	}
	b.Records = append(b.Records, r)
	s.read++
	return nil
}

// reserve is how many returns of a message are left, at most, when a task that keeps failing is stopped.
const reserve = 5

// spare stops the task before the server deletes what the task gives back each time it fails (I2). The stop itself gives it back once more, so that it is for every other
// time only, the last return but one among them: who starts the task again has it try. Classic queues count nothing, and hand on what a producer says there.
func (s *source) spare(d *amqp.Delivery) error {
	failed, _ := d.Headers["x-delivery-count"].(int64)
	back, ok := d.Headers["x-acquired-count"].(int64) // from RabbitMQ 4.3 on, where not each return counts as a failure
	if !ok {
		back = failed
	}
	if left := s.limit - failed; !d.Redelivered || left <= 0 || left > min(reserve, s.limit/2) || (s.limit-back)%2 == 0 {
		return nil
	}
	return configdef.Errorf("queue %s has redelivered the same messages %d times, and deletes them after %d times: "+
		"fix the cause of the earlier failures, which are in the log, and restart the task. If the queue has another "+
		"x-delivery-limit, set %s", s.name, failed, s.limit, configdef.Ref(Limit))
}

// mark is a short hash of a message's id.
func mark(id string) string {
	h := sha256.Sum256([]byte(id))
	return base64.RawURLEncoding.EncodeToString(h[:9])
}

// headers are the message's own, in order, and what else is known of it.
func headers(d *amqp.Delivery) ([]record.Header, error) {
	var out []record.Header
	for name, v := range d.Headers {
		b, err := text(v)
		if err != nil {
			return nil, fmt.Errorf("header %s: %w", name, err)
		}
		out = append(out, record.Header{Key: name, Value: b})
	}
	slices.SortFunc(out, func(a, b record.Header) int { return strings.Compare(a.Key, b.Key) })
	for _, p := range [][2]string{
		{"rabbitmq.exchange", d.Exchange},
		{"rabbitmq.routing.key", d.RoutingKey},
		{"rabbitmq.message.id", d.MessageId},
		{"rabbitmq.correlation.id", d.CorrelationId},
		{"rabbitmq.reply.to", d.ReplyTo},
		{"rabbitmq.type", d.Type},
		{"rabbitmq.content.type", d.ContentType},
		{"rabbitmq.content.encoding", d.ContentEncoding},
	} {
		if p[1] != "" {
			out = append(out, record.Header{Key: p[0], Value: []byte(p[1])})
		}
	}
	if d.Redelivered {
		out = append(out, record.Header{Key: "rabbitmq.redelivered", Value: []byte("true")})
	}
	return out, nil
}

// text is a header's value: texts and bytes as they are, others as JSON.
func text(v any) ([]byte, error) {
	switch x := v.(type) {
	case nil:
		return nil, nil
	case string:
		return []byte(x), nil
	case []byte:
		return x, nil
	}
	return json.Marshal(v)
}

// Committed implements connectors.SourceTask: the server may forget what is durable (I2).
func (s *source) Committed(_ context.Context, o connectors.Offset) error {
	tag, ok := o.Position["tag"].(int64)
	if !ok || o.Position["session"] != s.session {
		return nil // of a stream, or of an earlier link: the same tag is another message on this one
	}
	return s.link.explain(s.link.ch.Ack(uint64(tag), true))
}

// Close implements connectors.SourceTask. From RabbitMQ 4.3 on, a quorum queue counts what a channel has when it ends as failed, and not what was given back before.
func (s *source) Close() error {
	if s.messages != nil && !s.stream {
		_ = s.link.raw.SetWriteDeadline(time.Now().Add(time.Second))
		if s.link.ch.Cancel(s.consumer, true) == nil { // else they come again at once
			_ = s.link.ch.Nack(0, true, true)
		}
	}
	s.link.close()
	return nil
}
