package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/IBM/sarama"
	gometrics "github.com/rcrowley/go-metrics"
)

func init() {
	gometrics.UseNilMetrics = true // sarama's meters start a process-wide ticker and cost on each request; Millrace counts for itself
	// An answer holds the largest batch that brokers take by default, 100 MB, beside what other partitions give (askedMax). More would be asking for trouble: what speaks
	// TLS answers a plain request with what looks like a length of 352 MB.
	sarama.MaxResponseSize = 256 << 20
	// sarama applies this limit to a batch before its compression, which the brokers do not.
	sarama.MaxRequestSize = uncompressedMax + 1<<20
}

// Config says where the brokers are and how to talk to them.
type Config struct {
	Brokers  []string
	ClientID string
	// Dial, if set, makes the connections, as with TLS.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Login, if it has a User, is what to log in with.
	Login  Login
	Logger *slog.Logger
	// Cluster, if set, marks and guards stored offsets, and keeps keys in their partitions when topics grow.
	Cluster *Cluster
	// Names derives the internal names of the Millrace cluster.
	Names Names
	// MaxRequestBytes limits produce requests before compression. 0 means no limit.
	MaxRequestBytes int
	// TransactionTimeout, if set, overrides that of ProducerOptions.
	TransactionTimeout time.Duration

	// first keeps to the first transaction protocol, for tests.
	first bool
	// idle is for tests; 0: idleMax.
	idle time.Duration
	// full has a client learn of all topics when it connects, not only of those that it is used for.
	full bool
}

// Timeouts of a single request on the wire. Waits are bounded by the caller's context.
const (
	dialTimeout = 5 * time.Second
	// requestTimeout is for how long a request or its answer may get no further.
	requestTimeout = 15 * time.Second
)

func (c Config) sarama(d *dialer) *sarama.Config {
	s := sarama.NewConfig()
	s.Version = sarama.V2_8_0_0
	s.ClientID = "millrace"
	if c.ClientID != "" {
		s.ClientID = c.ClientID
	}
	s.Net.DialTimeout = dialTimeout
	s.Net.ReadTimeout = requestTimeout
	s.Net.WriteTimeout = requestTimeout
	s.Net.MaxOpenRequests = maxInFlight
	s.Metadata.Retry.Max = 2
	s.Metadata.Retry.Backoff = 100 * time.Millisecond
	s.Metadata.RefreshFrequency = 0
	s.Metadata.AllowAutoTopicCreation = false
	s.Admin.Timeout = requestTimeout
	s.Admin.Retry.Max = 10
	s.Net.Proxy.Enable, s.Net.Proxy.Dialer = true, d
	c.Login.apply(s)
	return s
}

// idleMax is after how long without a request a connection is opened anew: brokers close idle ones, by default after 10 minutes, and what lies between forgets
// them sooner. The next request on such a connection fails, and nobody knows what became of it.
const idleMax = time.Minute

func (c Config) idleMax() time.Duration { return cmp.Or(c.idle, idleMax) }

// TopicPartition names a partition of a topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// String returns topic-partition, as Kafka's tools print it.
func (tp TopicPartition) String() string { return fmt.Sprintf("%s-%d", tp.Topic, tp.Partition) }

// Header is one header of a message; a nil Value is null.
type Header struct {
	Key   string
	Value []byte
}

// Message is a record for a Producer. Its bytes must not change until Send has returned.
type Message struct {
	Topic string
	// Partition, or -1: by the murmur2 hash of the key, as Kafka's own clients do, or in turn where the key is nil.
	Partition int32
	// nil is null, which for a value means a tombstone; empty is empty.
	Key, Value []byte
	Headers    []Header
	// TimestampMS since the Unix epoch; 0: now.
	TimestampMS int64
	// Written, if set, receives the message's place. It is valid once Commit has returned nil.
	Written *Written
	// Draft, if set, stands for Value. A Producer refuses it.
	Draft Draft
}

const (
	// keepTime is how old what a message tells of may be for the message to have its time. Retention is rarely shorter.
	keepTime = time.Hour
	// aheadTime is how far it may be ahead of this machine's clock. Brokers take an hour, by their own clock.
	aheadTime = 30 * time.Minute
)

// Recent is the time, in ms since the Unix epoch, of a message about what happened at ms: that time, or now if it is
// long ago or far ahead. Brokers delete messages by their times: what a source catches up with after an outage, or a
// dead letter about an old record, would be gone before anybody has read it. And they refuse what is ahead of their
// clock: a database whose clock was wrong for a moment has such changes in its log for good.
func Recent(ms int64) int64 {
	if now := time.Now().UnixMilli(); ms > 0 && (now-ms > keepTime.Milliseconds() || ms-now > aheadTime.Milliseconds()) {
		return now
	}
	return ms
}

// Fetched is a message that a Consumer got.
type Fetched struct {
	Topic       string
	Partition   int32
	Offset      int64
	Key, Value  []byte
	Headers     []Header
	TimestampMS int64
	// Batch is what the record came in, when the consumer was asked to say.
	Batch *Batch
	// LogPosition is a hash of a change's position in its source's log. It is set only for a function inside a source.
	LogPosition uint64
	// Part tells apart the messages that a task has made of one message, by a split or by a step. It
	// counts from 0, and is the same in every retry.
	Part int
	// Unwrapped is true for a message of a stream topic that now has its table's own topic.
	Unwrapped bool
	// Draft, if set, stands for Value.
	Draft Draft
	// Continued is true if another step or a sink reads the results as rows. They may then be drafts.
	Continued bool
	// Masked numbers the pipeline's edit whose masks the reader has applied to the message, or is 0.
	Masked uint64 `json:",omitempty"`
}

// Batch is what Kafka keeps of the batches that producers sent.
type Batch struct {
	Origin
	// Sequence and Offset are of the batch's first record.
	Sequence int32
	Offset   int64
}

// Sequence is the record's, which its producer gave it; -1 when the producer gives none.
func (m *Fetched) Sequence() int32 {
	if m.Batch == nil || m.Batch.Sequence < 0 {
		return -1
	}
	return int32((int64(m.Batch.Sequence) + m.Offset - m.Batch.Offset) & 0x7fffffff)
}

// Size is the bytes of the messages' keys and values.
func Size(msgs []Fetched) int {
	n := 0
	for i := range msgs {
		n += msgs[i].Size()
	}
	return n
}

// classify turns what sarama and the net say into this package's errors, keeping the cause.
func classify(err error) error {
	if err == nil {
		return nil
	}
	if k, ok := errors.AsType[sarama.KError](err); ok {
		known, ok := errors.AsType[*Error](kerror(k))
		if !ok || err.Error() == k.Error() {
			return kerror(k)
		}
		if errors.Is(err, known.kind) {
			return err
		}
		return &Error{kind: known.kind, err: err} // err has the broker's reason
	}
	if _, ok := errors.AsType[sarama.PacketEncodingError](err); ok { // a request that brokers would hang up on
		return &Error{kind: ErrTooLarge, err: err}
	}
	var n net.Error
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.Is(err, ErrFenced), errors.Is(err, ErrTooLarge):
		return err
	case errors.As(err, &n), errors.Is(err, sarama.ErrOutOfBrokers), errors.Is(err, sarama.ErrNotConnected), errors.Is(err, sarama.ErrClosedClient):
		return &Error{kind: ErrUnavailable, err: err}
	}
	return &Error{kind: ErrUnavailable, err: err}
}
