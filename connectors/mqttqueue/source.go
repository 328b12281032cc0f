package mqttqueue

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

var sourceEffects = configdef.RowEffects{
	Change: []string{Topics, QoS, "topic", KeyFrom, ClientID},
}

var sourceSpec = server.Spec().With(configdef.New(
	configdef.Key{Name: Topics, Type: configdef.List, Required: true, Check: queue.CheckList, Importance: configdef.High, Group: queue.GroupMessage, Example: "sensors/+/temperature", Doc: "MQTT topics to read; wildcards are allowed. If you remove one, the broker's session keeps it: also set a new mqtt.client.id."},
	qosKey("Highest quality of service of the subscription. The connector acknowledges messages with 1 and 2 when they are durable in Kafka; messages with 0 can be lost. If the publisher used a lower quality of service for a message, the lower one applies."),
	queue.TopicKey("", "", ""),
	configdef.Key{Name: KeyFrom, Type: configdef.String, Default: "topic", OneOf: []string{"topic", "none"}, Importance: configdef.Medium, Group: queue.GroupRecord, Doc: "Source of the record's key: the MQTT topic, so that messages of one topic keep their order, or none."},
	configdef.Key{Name: ClientID, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: queue.GroupConnection, Doc: "Client id of the session, in which the broker keeps messages while the task does not run. Empty: millrace- and the connector's name."},
).Declare(sourceEffects))

func init() {
	connectors.Register(connectors.Plugin{
		Class: "mqtt-source", Kind: connectors.KindSource, Version: "1.0.0", Doc: "Reads topics of an MQTT broker into a Kafka topic, and acknowledges messages that are durable there.", Spec: sourceSpec,
		KeyConverter: "bytes", ValueConverter: "bytes", Validate: validate(sourceSpec), NewSource: func() connectors.SourceTask { return &source{} },
	})
}

// Room for messages that have not been polled (I8).
const (
	room      = 1 << 16
	roomBytes = 32 << 20
)

// errFull: what the broker wants acknowledged comes again on the next connection, in its order.
var errFull = connectors.Retriable(fmt.Errorf("messages arrive faster than Millrace can write them: more than %d MB are waiting", roomBytes>>20))

type source struct {
	v      configdef.Values
	log    *slog.Logger
	report func(map[string]string)
	id     string
	client mqtt.Client
	in     chan mqtt.Message
	held   atomic.Int64 // bytes in it
	ended  chan error   // has room for one: the first reason counts
	full   bool         // owned by take: a message that must be acknowledged was left to the next connection, and all such behind it are
	lost   atomic.Int64 // messages of QoS 0 that there was no room for

	read, again, told int64 // owned by Poll

	mu   sync.Mutex // guards: the rest
	open []mqtt.Message
	done int64 // acknowledged, and before open
}

var _ connectors.SourceTask = (*source)(nil)

func partition(id string) map[string]any { return map[string]any{"client": id} }

// Open implements connectors.SourceTask.
func (s *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	v, problems := sourceSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.log, s.report, s.id = v, tc.Logger, tc.Report, v.String(ClientID)
	if s.id == "" {
		s.id = "millrace-" + tc.Connector
	}
	stored, err := tc.Offset(ctx, partition(s.id))
	if err != nil {
		return fmt.Errorf("cannot read the stored offset: %w", err)
	}
	s.in, s.ended = make(chan mqtt.Message, room), make(chan error, 1)
	client, known, err := dial(ctx, v, s.id, func(o *mqtt.ClientOptions) {
		// What the session holds comes before there is a subscription of this connection.
		o.SetCleanSession(false).SetAutoAckDisabled(true).SetDefaultPublishHandler(s.take).SetConnectionLostHandler(func(_ mqtt.Client, err error) { s.end(err) })
	})
	if err != nil {
		return err
	}
	s.client = client
	if stored != nil && !known {
		s.log.Warn("the broker has lost the session: messages that arrived while the task did not run are lost", "client", s.id)
	}
	filters := map[string]byte{}
	for _, t := range v.List(Topics) {
		filters[t] = byte(v.Int(QoS))
	}
	t := client.SubscribeMultiple(filters, nil)
	if err := wait(ctx, t); err != nil {
		return fmt.Errorf("cannot subscribe: %w", explain(err))
	}
	if st, ok := t.(*mqtt.SubscribeToken); ok {
		for filter, code := range st.Result() {
			if code == 0x80 {
				return fmt.Errorf("the broker refuses a subscription to %s: check that the user may read it", filter)
			}
		}
	}
	return nil
}

// take is called by the client, which does nothing else meanwhile.
func (s *source) take(_ mqtt.Client, m mqtt.Message) {
	size := int64(len(m.Payload()))
	if before := s.held.Load(); (before == 0 || before+size <= roomBytes) && !(s.full && m.Qos() > 0) {
		s.held.Add(size)
		select {
		case s.in <- m:
			return
		default:
			s.held.Add(-size)
		}
	}
	if m.Qos() == 0 {
		s.lost.Add(1)
		return
	}
	s.full = true
	s.end(errFull)
}

func (s *source) end(err error) {
	select {
	case s.ended <- err:
	default:
	}
}

// batchMax is how many messages one batch has.
const batchMax = 1000

// Poll implements connectors.SourceTask.
func (s *source) Poll(ctx context.Context) (*connectors.Batch, error) {
	var m mqtt.Message
	select {
	case m = <-s.in:
	case err := <-s.ended:
		return nil, connectors.Retriable(fmt.Errorf("the connection is closed: %w", err))
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	b := &connectors.Batch{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for m != nil {
		s.held.Add(-int64(len(m.Payload())))
		b.Records = append(b.Records, s.record(m))
		s.open = append(s.open, m)
		if len(b.Records) == batchMax {
			break
		}
		select {
		case m = <-s.in:
		default:
			m = nil
		}
	}
	s.read += int64(len(b.Records))
	b.Offset = connectors.Offset{Partition: partition(s.id), Position: map[string]any{"messages": s.done + int64(len(s.open))}}
	lost := s.lost.Load()
	if lost > s.told {
		s.log.Warn("messages of QoS 0 arrived faster than the connector could write them; some are lost", "lost", lost-s.told)
		s.told = lost
	}
	if s.report != nil {
		s.report(map[string]string{"read": strconv.FormatInt(s.read, 10), "duplicates": strconv.FormatInt(s.again, 10), "lost": strconv.FormatInt(lost, 10)})
	}
	return b, nil
}

func (s *source) record(m mqtt.Message) record.Record {
	r := record.Record{
		Topic: s.v.String(queue.Topic), Partition: record.AnyPartition, Value: append([]byte{}, m.Payload()...),
		Headers: []record.Header{{Key: "mqtt.topic", Value: []byte(m.Topic())}, {Key: "mqtt.qos", Value: strconv.AppendInt(nil, int64(m.Qos()), 10)}},
	}
	if strings.EqualFold(s.v.String(KeyFrom), "topic") {
		r.Key = []byte(m.Topic())
	}
	if m.Retained() {
		r.Headers = append(r.Headers, record.Header{Key: "mqtt.retained", Value: []byte("true")})
	}
	if m.Duplicate() {
		s.again++
		r.Headers = append(r.Headers, record.Header{Key: "mqtt.duplicate", Value: []byte("true")})
	}
	return r
}

// Committed implements connectors.SourceTask: the broker may forget what is durable (I2), in the order in which it came.
func (s *source) Committed(_ context.Context, o connectors.Offset) error {
	upTo, err := queue.Number(o.Position["messages"])
	if err != nil {
		return err
	}
	s.mu.Lock()
	n := min(max(0, upTo-s.done), int64(len(s.open)))
	list := s.open[:n]
	s.open, s.done = s.open[n:], s.done+n
	s.mu.Unlock()
	for _, m := range list {
		m.Ack()
	}
	return nil
}

// Close implements connectors.SourceTask. The broker keeps the session.
func (s *source) Close() error {
	if s.client != nil {
		s.client.Disconnect(100)
	}
	return nil
}
