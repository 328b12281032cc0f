package natsqueue

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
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

var sinkEffects = configdef.RowEffects{
	Change: []string{Subject, JetStream},
}

var sinkSpec = serverSpec().With(configdef.New(
	configdef.Key{Name: Subject, Type: configdef.String, Default: "${topic}", Check: queue.CheckName("topic", "key"), Importance: configdef.High, Group: queue.GroupMessage, Example: "orders.${key}", Doc: "Subject of the messages. ${topic} and ${key} are replaced by those of the record."},
	configdef.Key{Name: JetStream, Type: configdef.Boolean, Default: "true", Importance: configdef.High, Group: queue.GroupMessage, Doc: "Whether a JetStream stream must confirm each message. Otherwise the server passes messages only to the current subscribers."},
).Declare(sinkEffects))

func init() {
	connectors.Register(connectors.Plugin{
		Class: "nats-sink", Kind: connectors.KindSink, Version: "1.0.0", Doc: "Publishes records to NATS subjects, and waits until a JetStream stream has them.", Spec: sinkSpec,
		KeyConverter: "bytes", ValueConverter: "bytes",
		Validate: validate(sinkSpec, func(context.Context, *nats.Conn, configdef.Values) error { return nil }),
		NewSink:  func() connectors.SinkTask { return &sink{} },
	})
}

type sink struct {
	v       configdef.Values
	tc      connectors.TaskContext
	conn    *nats.Conn
	js      jetstream.JetStream
	most    int64         // bytes that the server takes in a message
	gone    chan struct{} // closed with the connection: the driver leaves who waits alone
	pending []message
	courier *queue.Courier[message]
	// last is where streams have what they confirmed last, by partition and stream. It is in the notes, too, for the task that goes on after a failure.
	last  map[string]map[string]mark
	fresh map[string]bool // partitions of last that the notes don't have
	// patience is how long streams may confirm nothing. Who listens to a subject without being a
	// stream answers nothing either.
	patience time.Duration
}

// message has the place of its record.
type message struct {
	*nats.Msg
	*queue.Label
	from   string // the partition
	offset int64
	nth    int32
}

// mark is a confirmed message: the place of its record, and its own in the stream.
type mark struct {
	Offset   int64  `json:"offset"`
	Nth      int32  `json:"nth"`
	Sequence uint64 `json:"sequence"`
}

// noteLast and a partition name the note of what streams have of it.
const noteLast = "last/"

// orders is what headers begin with that tell the server what to do: to expect another last message, say, or to delete all before. A record that was read from
// another stream has some, which were meant for that one.
const orders = "Nats-"

// inFlight is how many messages may wait for their confirmation.
const inFlight = 1000

var _ connectors.PartialSink = (*sink)(nil)

// Open implements connectors.SinkTask.
func (s *sink) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := sinkSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.tc, s.last, s.fresh = v, tc, map[string]map[string]mark{}, map[string]bool{}
	s.courier = queue.NewCourier[message](tc, inFlight)
	s.patience = cmp.Or(s.patience, 20*time.Second)
	if tc.Notes != nil {
		found, err := tc.Notes.Load(ctx)
		if err != nil {
			return err
		}
		for name, value := range found {
			from, ok := strings.CutPrefix(name, noteLast)
			if !ok {
				continue
			}
			var m map[string]mark
			if err := json.Unmarshal(value, &m); err != nil {
				return fmt.Errorf("cannot store note %s: %w", name, err)
			}
			s.last[from] = m
		}
	}
	return s.connect(ctx)
}

// note saves what is fresh.
func (s *sink) note(ctx context.Context) error {
	if s.tc.Notes == nil || len(s.fresh) == 0 {
		return nil
	}
	var notes []connectors.Note
	for from := range s.fresh {
		b, _ := json.Marshal(s.last[from]) // texts and numbers
		notes = append(notes, connectors.Note{Name: noteLast + from, Value: b})
	}
	err := s.tc.Notes.Save(ctx, notes...)
	if err == nil {
		clear(s.fresh)
	}
	return err
}

func (s *sink) connect(ctx context.Context) error {
	var err error
	if s.conn, err = dial(ctx, s.v); err != nil {
		return err
	}
	gone := make(chan struct{})
	s.most, s.gone = s.conn.MaxPayload(), gone
	end := sync.OnceFunc(func() { close(gone) })
	s.conn.SetClosedHandler(func(*nats.Conn) { end() })
	s.conn.SetErrorHandler(func(c *nats.Conn, _ *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrPermissionViolation) { // what is forbidden gets no answer of its own
			c.Close()
		}
	})
	if s.conn.IsClosed() { // before there was a handler
		end()
	}
	s.js, err = jetstream.New(s.conn, jetstream.WithPublishAsyncMaxPending(inFlight))
	return err
}

// SpreadsSources lets a pipeline give its sources to several tasks. Ids and notes belong to a topic.
func (*sink) SpreadsSources() {}

// Put implements connectors.SinkTask.
func (s *sink) Put(_ context.Context, records []record.Record) error {
	s.courier.Reset()
	var err error
	s.pending, err = queue.Gather(s.pending, records, s.message)
	return err
}

func (s *sink) message(r *record.Record) (message, error) {
	to, body, key, err := queue.Addressed(s.v.String(Subject), r)
	if err != nil {
		return message{}, err
	}
	m := message{Msg: nats.NewMsg(to), from: r.From() + "-" + strconv.Itoa(int(r.Partition)), offset: r.Offset, nth: r.Nth}
	if strings.ContainsAny(m.Subject, " \t\r\n*>") || strings.Contains("."+m.Subject+".", "..") {
		return message{}, fmt.Errorf("%q is not a valid subject to publish to", m.Subject)
	}
	if int64(len(body)) > s.most && !queue.BlamesRows(s.tc) { // a held row's retry asks a new connection
		return message{}, fmt.Errorf("the message has %d bytes, but the server accepts only %d (max_payload)", len(body), s.most)
	}
	for _, h := range r.Headers {
		if len(h.Key) >= len(orders) && strings.EqualFold(h.Key[:len(orders)], orders) {
			continue
		}
		if strings.ContainsAny(h.Key, ":\r\n ") || strings.ContainsAny(string(h.Value), "\r\n") {
			return message{}, fmt.Errorf("header %q is not valid in NATS, whose headers are lines of text", h.Key)
		}
		m.Header[h.Key] = append(m.Header[h.Key], string(h.Value))
	}
	m.Data, m.Label = body, queue.NewLabel(r, to, body)
	m.Header.Set(jetstream.MsgIDHeader, queue.ID(s.tc, r, m.Subject, m.Header, m.Data))
	if id, ok := queue.ChangeID(s.tc, r); ok {
		m.Header.Set(queue.IDHeader, id)
		if key != nil && !bytes.ContainsAny(key, "\r\n") {
			m.Header.Set(queue.KeyHeader, string(key))
		}
	}
	return m, nil
}

// Flush implements connectors.SinkTask.
func (s *sink) Flush(ctx context.Context) error {
	list := s.pending
	s.pending = nil
	return s.courier.Send(list, func(part []message) error { return s.publish(ctx, part) })
}

// publish sends some messages. It closes the connection after an error, and opens it again if necessary.
func (s *sink) publish(ctx context.Context, list []message) error {
	if s.conn == nil || s.conn.IsClosed() {
		if err := s.connect(ctx); err != nil {
			return err
		}
	}
	send := s.send
	if !s.v.Bool(JetStream) {
		send = s.tell
	}
	err := send(ctx, list)
	_, isAnswer := errors.AsType[*jetstream.APIError](err)
	switch said := s.conn.LastError(); {
	case errors.Is(said, nats.ErrPermissionViolation):
		err = fmt.Errorf("the user lacks a permission: change the subject, or the user's permissions: %w", said)
		err = &queue.RejectedError{Err: err, OfAddress: true}
	case errors.Is(err, nats.ErrMaxPayload):
		err = &queue.RejectedError{Err: fmt.Errorf("the server accepts only %d bytes (max_payload): %w", s.most, err)}
	case errors.Is(err, nats.ErrBadHeaderMsg):
		err = &queue.RejectedError{Err: fmt.Errorf("a header's name is not valid in NATS: %w", err)}
	case isAnswer && !connectors.IsRetriable(err):
		err = &queue.RejectedError{Err: err}
	case err == nil:
		return nil
	}
	s.conn.Close()
	return errors.Join(err, s.note(ctx))
}

// tell publishes to who listens.
func (s *sink) tell(ctx context.Context, list []message) error {
	for _, m := range list {
		if err := s.conn.PublishMsg(m.Msg); err != nil {
			return explain(err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // it wants an end
	defer cancel()
	return explain(s.conn.FlushWithContext(ctx))
}

// send publishes to streams, and waits until they have all (I2), in order (I4).
func (s *sink) send(ctx context.Context, list []message) error {
	waits := make([]jetstream.PubAckFuture, len(list))
	for i, m := range list {
		var err error
		if waits[i], err = s.js.PublishMsgAsync(m.Msg, jetstream.WithRetryAttempts(0)); err != nil { // one that is sent again would come behind later ones
			return explain(err)
		}
	}
	var again []message
	behind := map[[2]string]bool{}
	silence := time.NewTimer(s.patience)
	defer silence.Stop()
	for i, w := range waits {
		m := list[i]
		silence.Reset(s.patience)
		select {
		case ack := <-w.Ok():
			at := [2]string{m.from, ack.Stream}
			if behind[at] = behind[at] || s.overtook(m, ack); behind[at] {
				again = append(again, m)
			}
		case err := <-w.Err():
			if queue.BlamesRows(s.tc) && len(again) == 0 {
				s.markAccepted(ctx, m, list[i+1:], waits[i+1:])
			}
			if errors.Is(err, jetstream.ErrNoStreamResponse) || errors.Is(err, nats.ErrNoResponders) {
				return noStream(m.Subject, err)
			}
			return explain(err)
		case <-silence.C:
			return s.silent(ctx, m.Subject)
		case <-s.gone:
			return errGone
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if s.tc.Moved != nil {
		s.tc.Moved()
	}
	for i, m := range again { // one by one: none of these overtakes another
		m.Header.Set(jetstream.MsgIDHeader, m.Header.Get(jetstream.MsgIDHeader)+"+")
		if err := s.send(ctx, again[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

// markAccepted marks the messages that streams have taken behind a failed one. Their table may wait for
// longer than the duplicate window. Later messages of a failed key come again (I4).
func (s *sink) markAccepted(ctx context.Context, failed message, later []message, waits []jetstream.PubAckFuture) {
	ctx, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()
	failedKeys := map[string]bool{string(failed.Key): true}
	for i, m := range later {
		select {
		case ack := <-waits[i].Ok():
			m.Accepted = !ack.Duplicate && !failedKeys[string(m.Key)]
		case <-waits[i].Err(): //nolint:errcheck // the message counts as not accepted, whatever the cause
		case <-s.gone:
			return
		case <-ctx.Done():
			return
		}
		failedKeys[string(m.Key)] = !m.Accepted
	}
}

func noStream(subject string, err error) error {
	err = configdef.Errorf("no stream accepts subject %s: create one, or set %s=false: %w", subject,
		configdef.Ref(JetStream), err)
	return connectors.Retriable(&queue.RejectedError{Err: err, OfAddress: true})
}

// silent says why a message was not confirmed.
func (s *sink) silent(ctx context.Context, subject string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	name, err := s.js.StreamNameBySubject(ctx, subject)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return noStream(subject, err)
	}
	return connectors.Retriable(
		fmt.Errorf(
			"the stream of subject %s (%s) has confirmed no message for %s: check whether it has a leader or is overloaded (nats stream info)",
			subject,
			cmp.Or(name, "unknown"),
			s.patience,
		),
	)
}

// overtook reports whether a stream has a message of an earlier try, which stands before one that it did not take then. Such a message, and what is behind it, comes again
// under another id (I4); a stream that keeps the last of each subject would have lost it else.
func (s *sink) overtook(m message, ack *jetstream.PubAck) bool {
	last := s.last[m.from][ack.Stream]
	if ack.Duplicate && ack.Sequence < last.Sequence && cmp.Or(cmp.Compare(m.offset, last.Offset), cmp.Compare(m.nth, last.Nth)) > 0 {
		return true
	}
	if s.last[m.from] == nil {
		s.last[m.from] = map[string]mark{}
	}
	s.last[m.from][ack.Stream], s.fresh[m.from] = mark{m.offset, m.nth, ack.Sequence}, true
	return false
}

// Accepted implements connectors.PartialSink.
func (s *sink) Accepted(index int) bool { return s.courier.Accepted(index) }

// Close implements connectors.SinkTask.
func (s *sink) Close() error {
	if s.conn != nil {
		s.conn.Close()
	}
	return nil
}
