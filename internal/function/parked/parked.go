// Package parked stores the changes that wait for a failed or slow step.
//
// They are in a topic beside the step's output, which its task writes in the same transactions. The
// topic has two kinds of entries: a waiting change, and the new status of a queue. All entries are
// encrypted, because they hold rows as they were before the step, which may be a mask.
package parked

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
)

// RetrySignal is the signal that retries waiting changes. Its data is a Request.
const RetrySignal = "retry-parked"

// entryHeader holds an entry, except the value of its message.
const entryHeader = "millrace.parked"

// maxRereads is how often Load starts again because the topic has changed.
const maxRereads = 8

// markEvery is the distance between the entries that Load adds to the index.
const markEvery = 1000

// Topic returns the topic for the changes that wait before an output topic.
func Topic(output string) string { return output + ".parked" }

// QueueID identifies a queue. Key is a hash of a row's key, or empty for the queue of a whole table.
type QueueID struct{ Table, Key string }

// HashKey returns the QueueID.Key of a change.Row.KeyLabel. It has no secret, so never show it.
func HashKey(label string) string { return fmt.Sprintf("%.12x", sha256.Sum256([]byte(label))) }

// Queue is the status of changes that wait in order.
type Queue struct {
	QueueID
	// Step, Row and Cause describe the failure of the first change. Row is its key as the step got it.
	// Cause is empty while the queue catches up.
	Step, Row, Cause string
	// Code is that of the problem, if the cause is a broken contract.
	Code             connectors.Code `json:",omitempty"`
	SinceMS, Waiting int64
	// Busy is true if Cause is a function's request for a retry.
	Busy bool `json:",omitempty"`
	// Done is the number of the last entry that has left the queue.
	Done int64
	// Renamed has the other names in the table's renames. Their changes wait in this queue too.
	Renamed []string
	// RenamedAt is the number of the latest rename.
	RenamedAt int64 `json:",omitempty"`
	// Slow is true if the queue has begun because the step was slow, and not with a failure.
	Slow bool `json:",omitempty"`
	// Shared lists the tables in the queue if the tables of a target of whole transactions share it.
	Shared []string `json:",omitempty"`
	// FailedTable is the table of Row in such a queue, or in one with renames.
	FailedTable string `json:",omitempty"`
	// OldestMS is the time of the first change. Earlier releases have stored only SinceMS.
	OldestMS int64 `json:",omitempty"`
	// Tables are those of a transaction in the TransactionsNote.
	Tables []string `json:",omitempty"`
}

// CountRows returns the number of queues that a request selects. Several rows of a Log can
// have one label: a step may mask their keys alike, and earlier releases have hidden all protected
// keys alike.
func CountRows(queues []*Queue, r Request) (n int) {
	for _, q := range queues {
		if r.Selects(q.Table, q.Row) {
			n++
		}
	}
	return n
}

// Entry is a message of the topic. It has either Message or Status.
type Entry struct {
	Queue QueueID
	// Number counts the waiting changes of all queues.
	Number int64
	// TimeMS is the time of the change, or 0 in an entry of an earlier release.
	TimeMS  int64          `json:",omitempty"`
	Message *kafka.Fetched `json:",omitempty"`
	Status  *Queue         `json:",omitempty"`
}

// Log has the queues of one topic. It belongs to one goroutine.
type Log struct {
	Topic string
	// Tables has the queues that are not empty, by table and key.
	Tables map[string]map[string]*Queue
	Index  Index

	cipher cipher.AEAD
	last   int64
}

// NewLog returns an empty log.
func NewLog(output, secret string) *Log {
	key := sha256.Sum256([]byte(secret))
	block, _ := aes.NewCipher(key[:]) // both fail only for other sizes
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return &Log{Topic: Topic(output), Tables: map[string]map[string]*Queue{}, cipher: aead}
}

// Load reads the committed entries. A missing topic has none.
func (l *Log) Load(ctx context.Context, c kafka.Config, admin *kafka.Admin) error {
	for attempt := 0; ; attempt++ {
		// The task may be creating the topic, or deleting the entries that have passed.
		err := l.read(ctx, c, admin)
		changed := errors.Is(err, kafka.ErrTrimmed) || errors.Is(err, kafka.ErrUnknownTopic)
		if !changed || attempt == maxRereads {
			return err
		}
		if err := (backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}).Wait(ctx, attempt); err != nil {
			return err
		}
	}
}

func (l *Log) read(ctx context.Context, c kafka.Config, admin *kafka.Admin) error {
	clear(l.Tables)
	l.last, l.Index = 0, Index{}
	topics, err := admin.Topics(ctx) // asking for the topic itself could create it, or be refused
	if err != nil || !slices.Contains(topics, l.Topic) {
		return err
	}
	return kafka.ReadToEnd(ctx, c, admin, l.Topic, nil, func(m kafka.Fetched) error {
		m.Value = nil // only a retry needs it
		e, err := l.Decode(&m)
		if err != nil {
			return err
		}
		if e.Message != nil && e.Number%markEvery == 0 {
			l.Index.Add(e.Number-1, m.Offset)
		}
		l.restore(e)
		return nil
	})
}

func (l *Log) restore(e *Entry) {
	if l.last = max(l.last, e.Number); e.Status == nil {
		l.open(e.Queue).Waiting++
		return
	}
	q := l.open(e.Queue)
	*q = *e.Status
	l.closeIfEmpty(q)
}

// Last returns the number of the newest change.
func (l *Log) Last() int64 { return l.last }

// Passed returns a number up to which all changes have left their queues.
func (l *Log) Passed() int64 {
	passed := l.last
	for _, queues := range l.Tables {
		for _, q := range queues {
			passed = min(passed, q.Done)
		}
	}
	return passed
}

// Get returns a queue, or nil if it is empty.
func (l *Log) Get(id QueueID) *Queue { return l.Tables[id.Table][id.Key] }

// Queues returns all queues, sorted by table and age.
func (l *Log) Queues() (all []*Queue) {
	for _, queues := range l.Tables {
		for _, q := range queues {
			all = append(all, q)
		}
	}
	slices.SortFunc(all, func(a, b *Queue) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Done, b.Done))
	})
	return all
}

func (l *Log) open(id QueueID) *Queue {
	if l.Tables[id.Table] == nil {
		l.Tables[id.Table] = map[string]*Queue{}
	}
	if l.Get(id) == nil {
		l.Tables[id.Table][id.Key] = &Queue{QueueID: id, Done: l.last}
	}
	return l.Get(id)
}

func (l *Log) closeIfEmpty(q *Queue) {
	if q.Waiting > 0 {
		return
	}
	if delete(l.Tables[q.Table], q.Key); len(l.Tables[q.Table]) == 0 {
		delete(l.Tables, q.Table)
	}
}

// Append adds a change to a queue, and returns its entry. After the first one, the caller must write
// the queue's Status too.
func (l *Log) Append(id QueueID, m kafka.Fetched, timeMS int64) kafka.Message {
	l.open(id).Waiting++
	l.last++
	value := m.Value
	m.Value, m.Batch = nil, nil
	entry := l.encode(&Entry{Queue: id, Number: l.last, TimeMS: timeMS, Message: &m})
	if value != nil {
		entry.Value = l.cipher.Seal(nil, nil, value, nil)
	}
	return entry
}

// Status returns the entry with a queue's present status. It forgets an empty queue.
func (l *Log) Status(q *Queue) kafka.Message {
	l.closeIfEmpty(q)
	return l.encode(&Entry{Queue: q.QueueID, Number: l.last, Status: q})
}

func (l *Log) encode(e *Entry) kafka.Message {
	text, _ := json.Marshal(e) // it has only text, bytes and numbers
	header := kafka.Header{Key: entryHeader, Value: l.cipher.Seal(nil, nil, text, nil)}
	return kafka.Message{Topic: l.Topic, Headers: []kafka.Header{header}}
}

// Decode reads a message of the topic.
func (l *Log) Decode(m *kafka.Fetched) (*Entry, error) {
	var e Entry
	sealed, _ := tableevent.Value(m.Headers, entryHeader)
	text, err := l.cipher.Open(nil, nil, sealed, nil)
	if err == nil {
		err = json.Unmarshal(text, &e)
	}
	if err == nil && (e.Message == nil) == (e.Status == nil) {
		err = errors.New("it is neither a change nor a status")
	}
	if err == nil && e.Message != nil && m.Value != nil {
		e.Message.Value, err = l.cipher.Open([]byte{}, nil, m.Value, nil)
	}
	if err != nil {
		err = fmt.Errorf("cannot read record %d of topic %s: %w", m.Offset, l.Topic, err)
		return nil, connectors.WithCode(err, connectors.CodeStateDamaged, connectors.ActionReset)
	}
	return &e, nil
}
