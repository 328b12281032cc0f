package mqttqueue

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	mqtt "github.com/eclipse/paho.mqtt.golang"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

var sinkEffects = configdef.RowEffects{
	Change: []string{Target, QoS, Retained},
	Stay:   []string{InFlight, ClientID},
}

var sinkSpec = server.Spec().With(configdef.New(
	configdef.Key{Name: Target, Type: configdef.String, Default: "${topic}", Check: queue.CheckName("topic", "key"), Importance: configdef.High, Group: queue.GroupMessage, Example: "shop/orders/${key}", Doc: "Topic of the MQTT messages. ${topic} and ${key} are replaced by those of the record."},
	qosKey("MQTT quality of service: 0 at most once, 1 at least once, 2 exactly once. With 0, the connector cannot know whether the broker has received a message."),
	configdef.Key{
		Name: InFlight, Type: configdef.Int, Default: "0", HasMin: true, HasMax: true, Max: 65535,
		Importance: configdef.Low, Group: queue.GroupMessage,
		Doc: "Number of messages that may wait for their acknowledgement. MQTT 3 brokers do not announce their limit: with QoS 2, Mosquitto loses messages beyond its max_inflight_messages (20), and EMQX closes the connection beyond its max_awaiting_rel (100). 0: 10 with QoS 2, otherwise 1000.",
	},
	configdef.Key{Name: Retained, Type: configdef.Boolean, Default: "false", Importance: configdef.Medium, Group: queue.GroupMessage, Doc: "Whether the broker keeps the last message of each topic for later subscribers. A tombstone deletes it."},
	configdef.Key{Name: ClientID, Type: configdef.String, Default: "", Importance: configdef.Low, Group: queue.GroupConnection, Doc: "Client id of the connector; each task adds its number. Empty: millrace- and the connector's name."},
).Declare(sinkEffects))

func init() {
	connectors.Register(connectors.Plugin{
		Class: "mqtt-sink", Kind: connectors.KindSink, Version: "1.0.0", Doc: "Publishes records to topics of an MQTT broker, and waits until the broker has them.", Spec: sinkSpec,
		KeyConverter: "bytes", ValueConverter: "bytes", Validate: validate(sinkSpec), NewSink: func() connectors.SinkTask { return &sink{} },
	})
}

type message struct {
	*queue.Label
	body []byte
}

type sink struct {
	v       configdef.Values
	id      string
	blames  bool
	client  mqtt.Client
	pending []message
	courier *queue.Courier[message]
	window  int // of messages that wait for their acknowledgement
}

var _ connectors.PartialSink = (*sink)(nil)

// Open implements connectors.SinkTask.
func (s *sink) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := sinkSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.id, s.blames = v, v.String(ClientID), queue.BlamesRows(tc)
	if s.id == "" {
		s.id = "millrace-" + tc.Connector
	}
	s.id += "-" + strconv.Itoa(tc.Task)
	if s.window = int(v.Int(InFlight)); s.window == 0 {
		s.window = map[int64]int{0: 1000, 1: 1000, 2: 10}[v.Int(QoS)]
	}
	s.courier = queue.NewCourier[message](tc, math.MaxInt)
	return s.connect(ctx)
}

func (s *sink) connect(ctx context.Context) (err error) {
	s.client, _, err = dial(ctx, s.v, s.id, func(o *mqtt.ClientOptions) { o.SetCleanSession(true) })
	return err
}

// Put implements connectors.SinkTask.
func (s *sink) Put(_ context.Context, records []record.Record) error {
	s.courier.Reset()
	var err error
	s.pending, err = queue.Gather(s.pending, records, s.message)
	return err
}

func (s *sink) message(r *record.Record) (message, error) {
	to, body, _, err := queue.Addressed(s.v.String(Target), r)
	if err != nil {
		return message{}, err
	}
	isText := utf8.ValidString(to) && !strings.ContainsFunc(to, unicode.IsControl)
	hasValidLength := to != "" && len(to) <= math.MaxUint16
	if !isText || !hasValidLength || strings.ContainsAny(to, "+#") {
		return message{}, fmt.Errorf("%q is not a valid topic to publish to", to)
	}
	return message{Label: queue.NewLabel(r, to, body), body: append([]byte{}, body...)}, nil
}

// Flush implements connectors.SinkTask. After an error it connects anew: what was not acknowledged may be there, and comes again.
func (s *sink) Flush(ctx context.Context) error {
	list := s.pending
	s.pending = nil
	return s.courier.Send(list, func(part []message) error { return s.deliver(ctx, part) })
}

// deliver sends some messages. An MQTT 3 broker can reject a message only by closing the connection. That
// counts as a rejection if it happens twice, and the broker accepts a new connection each time.
func (s *sink) deliver(ctx context.Context, list []message) (err error) {
	for failures := 0; ; failures++ {
		if s.client == nil {
			if err := s.connect(ctx); err != nil {
				return err
			}
		}
		if failures == 2 {
			return &queue.RejectedError{Err: fmt.Errorf("the broker closes the connection at the message; "+
				"check its limit of the packet size, and the user's permission for the topic: %w", err)}
		}
		if err = s.send(ctx, list); err == nil {
			return nil
		}
		s.client.Disconnect(0)
		s.client = nil
		if ctx.Err() != nil || !s.blames {
			return err
		}
	}
}

// send publishes the next message when the one that is a window before it is acknowledged.
func (s *sink) send(ctx context.Context, list []message) error {
	waits := make([]mqtt.Token, len(list))
	for i := range len(list) + s.window {
		if done := i - s.window; done >= 0 && done < len(list) {
			if err := wait(ctx, waits[done]); err != nil {
				return explain(err)
			}
			waits[done] = nil
		}
		if i < len(list) {
			m := list[i]
			waits[i] = s.client.Publish(m.Address, byte(s.v.Int(QoS)), s.v.Bool(Retained), m.body)
		}
	}
	if !s.client.IsConnected() { // a connection that ends completes what waits
		return connectors.Retriable(errors.New("the connection is closed"))
	}
	return nil
}

// Accepted implements connectors.PartialSink.
func (s *sink) Accepted(index int) bool { return s.courier.Accepted(index) }

// Close implements connectors.SinkTask.
func (s *sink) Close() error {
	if s.client != nil {
		s.client.Disconnect(100)
	}
	return nil
}
