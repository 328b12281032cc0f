package queue

import (
	"errors"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// RejectedError marks a server's lasting rejection of a message. Outages and wrong logins are none.
type RejectedError struct {
	Err error
	// OfAddress means that the server rejects all messages with that address.
	OfAddress bool
}

// Error returns the text of the cause.
func (e *RejectedError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *RejectedError) Unwrap() error { return e.Err }

// BlamesRows reports whether a sink blames records for a server's rejection. A pipeline then holds them.
// Other tasks fail, because errors.tolerance would drop all records for a missing permission.
func BlamesRows(tc connectors.TaskContext) bool { return isPipelineTarget(tc) }

// Label describes a message to a Courier. A sink's type of messages embeds it.
type Label struct {
	// Index is that of the record in its Put. Gather sets it.
	Index int
	// Address is the subject, topic or routing key.
	Address string
	// Accepted means that the server has the message. A sink may set it when it returns a rejection.
	Accepted bool
	// Key is the record's key, or nil.
	Key []byte

	topic string
	size  int
}

// NewLabel returns the label of a record's message with a body.
func NewLabel(r *record.Record, address string, body []byte) *Label {
	l := &Label{Address: address, topic: r.Topic, size: len(body)}
	l.Key, _ = Bytes(r.Key) // Addressed has checked it
	for _, h := range r.Headers {
		l.size += len(h.Key) + len(h.Value)
	}
	return l
}

func (l *Label) label() *Label { return l }

// Labelled is a message that embeds a *Label.
type Labelled interface{ label() *Label }

// topicsMax bounds the topics that a Courier remembers.
const topicsMax = 100_000

// smallMessage is a size in bytes that no server's limit is expected to be below.
const smallMessage = 1024

// Courier sends messages to a server without transactions, and identifies rejected messages.
//
// A topic's first message travels alone, and so does one that is larger than all before it. The server
// is most likely to reject these, and later messages then cannot overtake them. A limit can also be
// lowered, so a message does not travel with a larger, earlier one of its key.
type Courier[M Labelled] struct {
	blames bool
	window int
	// largest has the size of the largest accepted message of each topic.
	largest map[string]int
	// last has the messages of the last Send, if that has ended in a rejection.
	last []M
}

// NewCourier returns a Courier that sends at most window messages together.
func NewCourier[M Labelled](tc connectors.TaskContext, window int) *Courier[M] {
	return &Courier[M]{blames: BlamesRows(tc), window: window, largest: map[string]int{}}
}

// Reset forgets the last Send. A sink calls it in each Put.
func (c *Courier[M]) Reset() { c.last = nil }

// Send passes the messages to send in order, and ends at the first rejection. send returns when the
// server has answered, and must work again after an error.
func (c *Courier[M]) Send(list []M, send func([]M) error) error {
	aloneUntil := 0
	for at := 0; at < len(list); {
		if list[at].label().Accepted {
			at++
			continue
		}
		n := 1
		if at >= aloneUntil {
			n = c.countTogether(list[at:])
		}
		err := send(list[at : at+n])
		switch rejected, isRejected := errors.AsType[*RejectedError](err); {
		case err == nil:
			c.accept(list[at : at+n])
			at += n
		case !isRejected || !c.blames:
			return err
		case n > 1:
			aloneUntil = at + n
		default:
			c.last = list
			delete(c.largest, list[at].label().topic)
			return Blame(list[at:], rejected)
		}
	}
	return nil
}

// countTogether returns how many messages, from the first, can travel together.
func (c *Courier[M]) countTogether(list []M) int {
	list = list[:min(len(list), c.window)]
	sizes := map[string]int{}
	for n := 0; n < len(list) && c.blames; n++ {
		l := list[n].label()
		if largest, known := c.largest[l.topic]; !known || l.size > largest {
			return max(n, 1)
		}
		if l.size < sizes[string(l.Key)] {
			return n
		}
		if l.size > smallMessage && l.Key != nil {
			sizes[string(l.Key)] = l.size
		}
	}
	return len(list)
}

func (c *Courier[M]) accept(list []M) {
	for _, m := range list {
		m.label().Accepted = true
	}
	if len(c.largest) >= topicsMax {
		clear(c.largest)
	}
	first := list[0].label()
	c.largest[first.topic] = max(c.largest[first.topic], first.size)
}

// Accepted implements connectors.PartialSink.
func (c *Courier[M]) Accepted(index int) bool {
	return index < len(c.last) && c.last[index].label().Accepted
}

// Blame returns the error for the rejection of the first message, and of later ones that would fail too.
func Blame[M Labelled](list []M, rejected *RejectedError) error {
	var blamed []error
	cause := errors.New(rejected.Error()) // without the marks with which other tasks retry
	for i, m := range list {
		if l := m.label(); i == 0 || rejected.OfAddress && l.Address == list[0].label().Address {
			blamed = append(blamed, &connectors.RecordError{Index: l.Index, Err: cause})
		}
	}
	return errors.Join(blamed...)
}
