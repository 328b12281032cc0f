package kafka

import (
	"bytes"
	"errors"
	"slices"

	"github.com/IBM/sarama"
)

// RejectionError is a producer's lasting error that concerns only some messages. A new producer can
// send the others.
type RejectionError struct {
	// NeedsKey means that the topic has rejected messages without a key, as a compacted one does.
	NeedsKey bool

	err    error
	topics []string
	// record is the rejected message, or nil if the error does not name one.
	record *sarama.Record
}

// Error returns the text of the cause.
func (e *RejectionError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *RejectionError) Unwrap() error { return e.err }

// Concerns reports whether a message of the failed transaction is among the rejected ones.
func (e *RejectionError) Concerns(m *Message) bool {
	switch {
	case !slices.Contains(e.topics, m.Topic):
		return false
	case e.NeedsKey:
		return m.Key == nil
	case e.record != nil:
		return bytes.Equal(m.Key, e.record.Key) && bytes.Equal(m.Value, e.record.Value)
	}
	return true
}

// ofTopics makes a RejectionError of the denial of topics. It returns other errors unchanged.
func ofTopics(err error, topics ...string) error {
	if !Denied(err) && !errors.Is(err, sarama.ErrInvalidTopic) {
		return err
	}
	return &RejectionError{err: err, topics: topics}
}

// rejection makes a RejectionError of a broker's lasting error for a batch. It returns other errors
// unchanged.
func (x sent) rejection(err error) error {
	invalid := errors.Is(err, sarama.ErrInvalidRecord)
	blamesContent := invalid || errors.Is(err, ErrTooLarge) || errors.Is(err, sarama.ErrInvalidTimestamp)
	if !blamesContent || Retriable(err) {
		return ofTopics(err, x.tp.Topic)
	}
	e := &RejectionError{err: err, topics: []string{x.tp.Topic}}
	e.NeedsKey = invalid && slices.ContainsFunc(x.b.Records, func(r *sarama.Record) bool { return r.Key == nil })
	if len(x.b.Records) == 1 {
		e.record = x.b.Records[0]
	}
	return e
}

// NeedsSmallerBatches reports whether a producer has failed only for the size of a batch. The next
// producer sends smaller ones, so it can try at once.
func NeedsSmallerBatches(err error) bool {
	return errors.Is(err, ErrUnavailable) &&
		(errors.Is(err, sarama.ErrMessageSizeTooLarge) || errors.Is(err, sarama.ErrMessageSetSizeTooLarge))
}
