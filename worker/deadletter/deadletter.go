// Package deadletter decides what becomes of a record that can't be handled: fail the task, skip and count, or write it to the
// dead letter queue with the reason. Nothing is skipped silently (I5).
package deadletter

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/api/recordfault"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Policy is errors.* of a connector's config.
type Policy struct {
	// TolerateAll is errors.tolerance=all.
	TolerateAll bool
	// Topic is the dead letter queue; empty: none.
	Topic string
	// Context adds the __connect.errors.* headers.
	Context bool
	// Log writes each failure to the log; Messages also its key and place.
	Log, Messages bool

	Connector string
	// Class is the connector's.
	Class  string
	Task   int
	Logger *slog.Logger
	// Hide, if set, takes secrets out of a reason.
	Hide func(error) error
	// Counter, if set, counts; a runner.Progress does.
	Counter Counter
}

// Counter counts records that could not be handled.
type Counter interface {
	RecordError(stage string)
	DeadLetter()
}

// The stages of Kafka Connect at which a record can fail.
const (
	StageConverter = "VALUE_CONVERTER"
	StageHeader    = "HEADER_CONVERTER"
	StageTransform = "TRANSFORMATION"
	StagePut       = "TASK_PUT"
	StagePoll      = "TASK_POLL"
	StageProduce   = "KAFKA_PRODUCE"
)

// staged is an error that knows its stage better than the caller: plugins' converters run among the transforms.
type staged interface {
	error
	Stage() string
}

// Prefix of the headers that carry reason and place, in Kafka Connect's names.
const Prefix = "__connect.errors."

// Handle takes a record that failed; an Offset below zero means that it has none yet, as in a source. It returns the error that fails the
// task; or nil, and the message for the dead letter queue, if there is one, which must be durable before the record counts as
// done.
func (p Policy) Handle(r kafka.Fetched, stage string, cause error) (*kafka.Message, error) {
	if s, ok := errors.AsType[staged](cause); ok {
		stage = s.Stage()
	}
	if p.Counter != nil {
		p.Counter.RecordError(stage)
	}
	if p.Hide != nil {
		cause = p.Hide(cause)
	}
	if !p.Tolerates(r) {
		if r.Offset < 0 {
			return nil, fmt.Errorf("record for topic %s: %w", r.Topic, cause)
		}
		return nil, recordfault.At(r.Topic, r.Partition, r.Offset, cause)
	}
	if p.Log {
		args := []any{"stage", stage, "err", cause}
		if p.Messages {
			args = append(args, "topic", r.Topic, "partition", r.Partition, "offset", r.Offset)
		}
		p.Logger.Error("the task skips a record that it cannot process (errors.tolerance=all)", args...)
	}
	if p.Topic == "" {
		return nil, nil
	}
	if p.Counter != nil {
		p.Counter.DeadLetter()
	}
	m := &kafka.Message{Topic: p.Topic, Partition: -1, Key: r.Key, Value: r.Value, Headers: slices.Clone(r.Headers), TimestampMS: kafka.Recent(r.TimestampMS)}
	tableevent.RenameHeader(m.Headers, tableevent.StreamHeader, tableevent.FormerStreamHeader)
	if !p.Context {
		return m, nil
	}
	// A record that was replayed and failed again says why it failed this time.
	m.Headers = slices.DeleteFunc(m.Headers, func(h kafka.Header) bool { return strings.HasPrefix(h.Key, Prefix) })
	add := func(k, v string) { m.Headers = append(m.Headers, kafka.Header{Key: Prefix + k, Value: []byte(v)}) }
	add("topic", r.Topic)
	if r.Offset >= 0 {
		add("partition", strconv.Itoa(int(r.Partition)))
		add("offset", strconv.FormatInt(r.Offset, 10))
	}
	add("connector.name", p.Connector)
	add("task.id", strconv.Itoa(p.Task))
	add("stage", stage)
	add("class.name", p.Class)
	add("exception.class.name", fmt.Sprintf("%T", root(cause)))
	add("exception.message", cause.Error())
	add("exception.stacktrace", cause.Error()+"\n")
	return m, nil
}

// ReplayedHeader marks a replayed record. Its value is the dead letter's place: topic-partition@offset.
const ReplayedHeader = "millrace.replayed"

// Tolerates reports whether the task continues without a record that fails.
func (p Policy) Tolerates(r kafka.Fetched) bool { return p.TolerateAll || p.wasSetAside(r) }

// wasSetAside reports whether a record was replayed from this policy's queue. If it fails again, it
// returns to the queue, even with errors.tolerance=none: a user has already decided to skip it.
func (p Policy) wasSetAside(r kafka.Fetched) bool {
	return slices.ContainsFunc(r.Headers, func(h kafka.Header) bool {
		end := strings.LastIndexByte(string(h.Value), '-')
		return h.Key == ReplayedHeader && end > 0 && string(h.Value[:end]) == p.Topic
	})
}

// WithoutValue leaves out the value of a dead letter that is larger than its queue takes, and says so in a header: no value would mean a tombstone.
func WithoutValue(m *kafka.Message) {
	if m.Value != nil {
		m.Headers = append(m.Headers, kafka.Header{
			Key:   Prefix + "value.dropped",
			Value: fmt.Appendf(nil, "%d bytes, more than topic %s allows", len(m.Value), m.Topic),
		})
		m.Value = nil
	}
}

// reasonMax bounds, in bytes, what ReasonsOnly leaves of a header: some reasons quote the record.
const reasonMax = 10 << 10

// ReasonsOnly leaves of a dead letter whose key or headers are too large as well only the headers that tell of the failure.
func ReasonsOnly(m *kafka.Message) {
	m.Key = nil
	m.Headers = slices.DeleteFunc(m.Headers, func(h kafka.Header) bool { return !strings.HasPrefix(h.Key, Prefix) })
	for i, h := range m.Headers {
		m.Headers[i].Value = h.Value[:min(len(h.Value), reasonMax)]
	}
}

// root is the error at the bottom of a chain, whose type says most.
func root(err error) error {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err
		}
		err = inner
	}
}
