package rabbitqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
	"unicode/utf8"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

var sinkEffects = configdef.RowEffects{
	Change: []string{Exchange, RoutingKey},
}

var sinkSpec = server.Spec().With(configdef.New(
	configdef.Key{Name: Exchange, Type: configdef.String, Default: "", Importance: configdef.High, Group: queue.GroupMessage, Example: "orders", Doc: "Exchange to send to. Empty: the default exchange, whose routing keys are queue names."},
	configdef.Key{
		Name: RoutingKey, Type: configdef.String, Default: "${topic}", Check: queue.CheckName("topic", "key"), Importance: configdef.High, Group: queue.GroupMessage, Example: "orders.${key}",
		Doc: "Routing key of the messages. ${topic} and ${key} are replaced by those of the record. If no queue accepts a message, it is an error of its record.",
	},
).Declare(sinkEffects))

func init() {
	connectors.Register(connectors.Plugin{
		Class: "rabbitmq-sink", Kind: connectors.KindSink, Version: "1.0.0", Doc: "Sends records to a RabbitMQ exchange, and waits until the server has them.", Spec: sinkSpec,
		KeyConverter: "bytes", ValueConverter: "bytes",
		Validate: validate(sinkSpec, func(l *link, v configdef.Values) error {
			if v.String(Exchange) == "" {
				return nil
			}
			if err := l.ch.ExchangeDeclarePassive(v.String(Exchange), "direct", true, false, false, false, nil); err != nil {
				if said, ok := errors.AsType[*amqp.Error](err); !ok || said.Code != amqp.PreconditionFailed { // it is of another type
					return &queue.KeyError{Key: Exchange, Err: explain(err)}
				}
			}
			return nil
		}),
		NewSink: func() connectors.SinkTask { return &sink{} },
	})
}

type sink struct {
	v       configdef.Values
	tc      connectors.TaskContext
	link    *link
	back    chan amqp.Return
	pending []message
	courier *queue.Courier[message]
	// patience is how long the server may neither take nor confirm anything.
	patience time.Duration
}

type message struct {
	*queue.Label
	amqp.Publishing
}

// inFlight is how many messages may wait for their confirmation.
const inFlight = 1000

var _ connectors.PartialSink = (*sink)(nil)

// Open implements connectors.SinkTask.
func (s *sink) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := sinkSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.tc, s.patience = v, tc, cmp.Or(s.patience, time.Minute)
	s.courier = queue.NewCourier[message](tc, inFlight)
	return s.connect(ctx)
}

func (s *sink) connect(ctx context.Context) error {
	var err error
	if s.link, err = dial(ctx, s.v); err != nil {
		return err
	}
	defer s.link.bounded(ctx)()
	if err := s.link.ch.Confirm(false); err != nil {
		return explain(err)
	}
	s.back = s.link.ch.NotifyReturn(make(chan amqp.Return, inFlight))
	return nil
}

// SpreadsSources lets a pipeline give its sources to several tasks, which share no state.
func (*sink) SpreadsSources() {}

// Put implements connectors.SinkTask.
func (s *sink) Put(_ context.Context, records []record.Record) error {
	s.courier.Reset()
	var err error
	s.pending, err = queue.Gather(s.pending, records, s.message)
	return err
}

func (s *sink) message(r *record.Record) (message, error) {
	to, body, key, err := queue.Addressed(s.v.String(RoutingKey), r)
	if err != nil {
		return message{}, err
	}
	m := message{Label: queue.NewLabel(r, to, body)}
	if len(to) > 255 {
		return message{}, fmt.Errorf("the routing key has %d bytes, but AMQP allows 255", len(to))
	}
	m.Body, m.DeliveryMode, m.Headers = body, amqp.Persistent, amqp.Table{}
	if r.TimestampMS > 0 {
		m.Timestamp = time.UnixMilli(r.TimestampMS)
	}
	if r.Key != nil {
		m.Headers[queue.KeyHeader] = headerOf(key)
	}
	for _, h := range r.Headers {
		if h.Value == nil {
			m.Headers[h.Key] = nil
			continue
		}
		m.Headers[h.Key] = headerOf(h.Value)
	}
	id := queue.LastingID(s.tc, r, to, m.Headers, m.Body)
	if change, ok := queue.ChangeID(s.tc, r); ok {
		m.Headers[queue.IDHeader] = change
	}
	m.MessageId = id[max(0, len(id)-255):] // AMQP takes no more
	return m, nil
}

// headerOf is a value as others write it: a headers exchange matches texts with texts only, and
// Java's clients show bytes as an array.
func headerOf(value []byte) any {
	if utf8.Valid(value) {
		return string(value)
	}
	return value
}

// Flush implements connectors.SinkTask: it sends and waits until all is confirmed (I2). After an error it connects anew: what was not confirmed
// may be there, and comes again.
func (s *sink) Flush(ctx context.Context) error {
	list := s.pending
	s.pending = nil
	return s.courier.Send(list, func(part []message) error { return s.deliver(ctx, part) })
}

// deliver sends some messages, and marks the server's lasting rejections.
func (s *sink) deliver(ctx context.Context, list []message) error {
	if s.link == nil {
		if err := s.connect(ctx); err != nil {
			s.hangUp()
			return err
		}
	}
	err := s.send(ctx, list)
	switch returned := connectors.Blamed(err); {
	case len(returned) > 0 && queue.BlamesRows(s.tc):
		markRouted(list, returned)
		return &queue.RejectedError{Err: returned[0].Err, OfAddress: s.v.String(Exchange) == ""} // headers can route too
	case err == nil && s.tc.Moved != nil:
		s.tc.Moved()
	case err != nil && len(returned) == 0:
		s.hangUp()
	}
	said, isAnswer := errors.AsType[*amqp.Error](err)
	if isAnswer && slices.Contains(rejections, said.Code) {
		return &queue.RejectedError{Err: err, OfAddress: said.Code == amqp.AccessRefused}
	}
	return err
}

// markRouted marks the confirmed messages. It skips a message if the broker has returned an earlier
// message with the same routing key. returned is sorted.
func markRouted(list []message, returned []*connectors.RecordError) {
	unroutable := map[string]bool{}
	for _, m := range list {
		if len(returned) > 0 && returned[0].Index == m.Index {
			unroutable[m.Address], returned = true, returned[1:]
		}
		m.Accepted = !unroutable[m.Address]
	}
}

// rejections are the codes for a denied routing key, and for a large body or an invalid header.
var rejections = []int{amqp.AccessRefused, amqp.PreconditionFailed}

func (s *sink) hangUp() {
	s.link.close()
	s.link = nil
}

// send gives up on a server that is silent: one that is short of memory or disk does not even read what is sent, and says nothing.
func (s *sink) send(ctx context.Context, list []message) error {
	defer s.link.bounded(ctx)()
	var silent atomic.Bool
	limit := time.AfterFunc(s.patience, func() {
		silent.Store(true)
		_ = s.link.raw.Close()
	})
	defer limit.Stop()
	err := s.publish(ctx, list, func() { limit.Reset(s.patience) })
	if err != nil && silent.Load() {
		return connectors.Retriable(fmt.Errorf("the server has confirmed no message for %s: it has a memory or disk alarm (rabbitmq-diagnostics alarms), or a queue has lost its majority", s.patience))
	}
	return err
}

func (s *sink) publish(ctx context.Context, list []message, moved func()) error {
	waits := make([]*amqp.DeferredConfirmation, len(list))
	var err error
	for i, m := range list {
		waits[i], err = s.link.ch.PublishWithDeferredConfirmWithContext(
			ctx, s.v.String(Exchange), m.Address, true, false, m.Publishing)
		if err != nil {
			return s.link.explain(err)
		}
		moved()
	}
	for i, w := range waits {
		select {
		case <-w.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
		if !w.Acked() {
			if s.link.ch.IsClosed() {
				return s.link.why()
			}
			return connectors.Retriable(fmt.Errorf("the server rejected message %s: a queue is full or has failed", list[i].MessageId))
		}
		moved()
	}
	return s.blame(list)
}

// blame finds the records of what came back: it comes before its confirmation.
func (s *sink) blame(list []message) error {
	var all []error
	for {
		select {
		case r, open := <-s.back:
			if !open {
				break
			}
			for _, m := range list {
				if m.MessageId == r.MessageId {
					cause := fmt.Errorf("no queue accepts the message: exchange %q, routing key %q: %s",
						r.Exchange, r.RoutingKey, r.ReplyText)
					all = append(all, &connectors.RecordError{Index: m.Index, Err: cause})
					break
				}
			}
			continue
		default:
		}
		return errors.Join(all...)
	}
}

// Accepted implements connectors.PartialSink.
func (s *sink) Accepted(index int) bool { return s.courier.Accepted(index) }

// Close implements connectors.SinkTask.
func (s *sink) Close() error {
	s.link.close()
	return nil
}
