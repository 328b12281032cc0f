package kafka

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/IBM/sarama"
)

// The kinds of failure that callers tell apart with errors.Is.
var (
	// ErrFenced: a newer producer with the same transactional id exists. The task must end: somebody else runs it.
	ErrFenced = errors.New("fenced by a newer producer")
	// ErrUnavailable: a broker is away, or not ready. Worth trying again with a new producer or consumer.
	ErrUnavailable = errors.New("kafka is not available")
	// ErrTrimmed is an ErrUnavailable: the first records of a topic were deleted during a read.
	ErrTrimmed error = &Error{kind: ErrUnavailable, err: errors.New("the broker has cleaned it up while it was read")}
	// ErrTooLarge: a message is larger than the topic or the broker takes. Somebody must act.
	ErrTooLarge = errors.New("message too large")
	// ErrUnknownTopic: the topic or partition does not exist.
	ErrUnknownTopic = errors.New("unknown topic or partition")
	// ErrOutOfRange: the offset to read from is not in the log any more (or not yet). Never skipped silently (I5).
	ErrOutOfRange = errors.New("offset out of range")
	// ErrRefused: the broker says no: not authorised, invalid config, unsupported.
	ErrRefused = errors.New("rejected by kafka")
	// ErrClock: the broker refuses records that are stamped with this machine's time, so one of the two clocks is wrong.
	// It passes when that is set right.
	ErrClock = errors.New("the clocks of this machine and the Kafka brokers differ")
	// ErrDead: the producer has failed before; its first error says why.
	ErrDead = errors.New("the producer has already failed")
)

// Error is a failure with its kind and cause.
type Error struct{ kind, err error }

// Error returns the cause's text, after the kind's.
func (e *Error) Error() string { return fmt.Sprintf("%v: %v", e.kind, e.err) }

// Unwrap returns kind and cause.
func (e *Error) Unwrap() []error { return []error{e.kind, e.err} }

// producerFenced is code 90, which sarama has no name for.
const producerFenced sarama.KError = 90

func kerror(k sarama.KError) error {
	var kind error
	switch k {
	case sarama.ErrNoError:
		return nil
	case producerFenced, sarama.ErrInvalidProducerEpoch, sarama.ErrInvalidProducerIDMapping, sarama.ErrInvalidTxnState:
		// The state is wrong when somebody else has ended the transaction: the embedded broker's word for it.
		kind = ErrFenced
	case sarama.ErrMessageSizeTooLarge, sarama.ErrMessageSetSizeTooLarge:
		kind = ErrTooLarge
	case sarama.ErrUnknownTopicOrPartition:
		kind = ErrUnknownTopic
	case sarama.ErrOffsetOutOfRange:
		kind = ErrOutOfRange
	case sarama.ErrInvalidTimestamp:
		return &Error{kind: ErrRefused, err: fmt.Errorf("%w: a record's timestamp is further from the broker's clock than the topic's message.timestamp.after.max.ms or message.timestamp.before.max.ms allows. With message.timestamp.type=LogAppendTime, the topic accepts any timestamp", k)}
	case sarama.ErrUnknown, sarama.ErrKafkaStorageError:
		// Brokers send no text with these codes. The embedded one sends the first for any failed
		// write.
		return &Error{kind: ErrUnavailable, err: fmt.Errorf("the broker cannot write, most often because its disk is "+
			"full; free some space there, or see the broker's log: %w", k)}
	case sarama.ErrUnsupportedCompressionType, sarama.ErrUnsupportedForMessageFormat:
		return &Error{kind: ErrRefused, err: fmt.Errorf("%w; try producer.override.compression.type=none or gzip", k)}
	case sarama.ErrTopicAuthorizationFailed, sarama.ErrGroupAuthorizationFailed, sarama.ErrClusterAuthorizationFailed,
		sarama.ErrTransactionalIDAuthorizationFailed, sarama.ErrInvalidTopic, sarama.ErrInvalidConfig, sarama.ErrPolicyViolation,
		sarama.ErrUnsupportedVersion, sarama.ErrInvalidPartitions, sarama.ErrInvalidReplicationFactor, sarama.ErrInvalidRecord,
		sarama.ErrTopicAlreadyExists, sarama.ErrInvalidTransactionTimeout, sarama.ErrSASLAuthenticationFailed,
		sarama.ErrUnsupportedSASLMechanism:
		kind = ErrRefused
	default:
		// Leader moves, coordinators load, replicas are short: all of it passes.
		kind = ErrUnavailable
	}
	return &Error{kind: kind, err: k}
}

// failoverCodes are the responses of brokers while partitions or coordinators move.
var failoverCodes = []sarama.KError{
	sarama.ErrNotLeaderForPartition, sarama.ErrLeaderNotAvailable, sarama.ErrReplicaNotAvailable,
	sarama.ErrBrokerNotAvailable, sarama.ErrOffsetNotAvailable, sarama.ErrFencedLeaderEpoch, sarama.ErrUnknownLeaderEpoch,
	sarama.ErrNotEnoughReplicas, sarama.ErrNotEnoughReplicasAfterAppend, sarama.ErrKafkaStorageError,
	sarama.ErrRequestTimedOut, sarama.ErrNetworkException, sarama.ErrNotController,
	sarama.ErrNotCoordinatorForConsumer, sarama.ErrConsumerCoordinatorNotAvailable, sarama.ErrOffsetsLoadInProgress,
}

// isBrokerFault reports whether an error comes from a broker that is away or has lost its role. That is
// narrower than ErrUnavailable, which also covers unknown errors.
func isBrokerFault(err error) bool {
	if code, ok := errors.AsType[sarama.KError](err); ok {
		return slices.Contains(failoverCodes, code)
	}
	if _, ok := errors.AsType[*net.OpError](err); ok {
		return true
	}
	return slices.ContainsFunc([]error{
		io.EOF, io.ErrUnexpectedEOF, net.ErrClosed,
		sarama.ErrOutOfBrokers, sarama.ErrNotConnected, sarama.ErrControllerNotAvailable,
	}, func(fault error) bool { return errors.Is(err, fault) })
}

// Retriable reports whether trying again, anew, may help. It may when a topic is unknown: one that was deleted is left out of the input then, or made again, and one
// that was just made is known to all brokers.
func Retriable(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrDead) || errors.Is(err, ErrUnknownTopic) ||
		errors.Is(err, ErrClock)
}

// clockTolerance is how far a batch's newest time may be from this machine's for the refusal of it to be a matter of
// their clocks.
const clockTolerance = time.Minute

// refusedTime is the error for a batch whose times the broker refuses. What was stamped just now is taken when the
// clocks agree again; any other time stays refused.
func refusedTime(newest, now time.Time) error {
	err := kerror(sarama.ErrInvalidTimestamp)
	if newest.Sub(now).Abs() > clockTolerance {
		return err
	}
	return &Error{kind: ErrClock, err: err}
}
