package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
)

// With tasks.max above 1, task 0 follows the log, and the other tasks help it with the initial snapshot. Each task has
// one note, its post, with its complete state. A chunk takes four steps, under the ID of a ticket:
//
//	order    task 0 registers the chunk, and names its span
//	read     the helper has the rows in memory
//	grant    task 0 has passed the log's end after that read, and names the rows that have changed meanwhile
//	written  the helper has committed the other rows, in one transaction with this post
//
// The helper's post names the rows that it has left out, and task 0 writes them with their newest
// values. A task 0 that has lost these values in a restart reads the rows again.
//
// From the grant until its outcome is known, task 0 writes no change and no event (I4). Its offset has the span as a
// gap, which it reads itself unless the ticket was written (I3). The outcome is known when the helper reports it, or
// when that session of the helper has been fenced.

// post is the note of a task.
type post struct {
	// Tickets and Emitted are those of task 0. Emitted is Log.Emitted.
	Tickets []ticketPost `json:"tickets,omitempty"`
	Emitted string       `json:"emitted,omitempty"`
	// Dismissed has the sessions that did not answer task 0 in time. They get no orders until they post again.
	Dismissed []string `json:"dismissed,omitempty"`

	// Session identifies one start of a helper. Read has its unwritten tickets, and Written the latest other ones, also
	// of earlier sessions.
	Session string              `json:"session,omitempty"`
	Read    map[string]readPost `json:"read,omitempty"`
	Written []string            `json:"written,omitempty"`
	// LeftOut has the digests of the rows that written tickets have skipped, until task 0 has
	// closed them.
	LeftOut map[string][]byte `json:"left_out,omitempty"`
}

// ticketPost is the state of one chunk that a helper reads.
type ticketPost struct {
	ID      string `json:"id"`
	Task    int    `json:"task"`
	Session string `json:"session"`
	// Order is nil once the chunk is read.
	Order   *order `json:"order,omitempty"`
	Granted bool   `json:"granted,omitempty"`
	// Skip has the digests of the keys that must not be written.
	Skip []byte `json:"skip,omitempty"`
}

// order is a span to read.
type order struct {
	Table string `json:"table"`
	// Pass identifies the lookup of the table. Shape is its fingerprint, and Partial is that of Conn.Table.
	Pass    string   `json:"pass"`
	Shape   string   `json:"shape"`
	Partial bool     `json:"partial,omitempty"`
	Lo      []string `json:"lo,omitempty"`
	Hi      []string `json:"hi,omitempty"`
	Limit   int      `json:"limit"`
	// Stored means that Lo and Hi are addresses in storage order.
	Stored bool `json:"stored,omitempty"`
	// Reload is record.Source.Reload.
	Reload bool `json:"reload,omitempty"`
}

// readPost is the result of an order.
type readPost struct {
	Rows  int `json:"rows"`
	Bytes int `json:"bytes"`
	// After is the key of the last row, if the chunk ends before its span or the span has no end.
	After []string `json:"after,omitempty"`
	Cut   bool     `json:"cut,omitempty"`
	// Failed is the reason why the helper has no rows.
	Failed string `json:"failed,omitempty"`
}

// keyDigest stands for a key in a post, so that the offsets topic holds no values of changed rows.
type keyDigest [12]byte

func digestKey(key []byte) keyDigest {
	sum := sha256.Sum256(key)
	return keyDigest(sum[:len(keyDigest{})])
}

func digestSet(digests []byte) map[keyDigest]bool {
	set := map[keyDigest]bool{}
	for size := len(keyDigest{}); len(digests) >= size; digests = digests[size:] {
		set[keyDigest(digests)] = true
	}
	return set
}

// splitByKeys keeps either the rows whose keys have one of some digests, or the other rows. found
// has the digests that belong to a row.
func splitByKeys(rows []record.Record, digests []byte, keepsFound bool) (kept []record.Record, found []byte) {
	set := digestSet(digests)
	var key []byte
	kept = slices.DeleteFunc(rows, func(r record.Record) bool {
		e := r.Value.(*record.ChangeEvent)
		key = window.AppendKey(key[:0], e.Table, e.After)
		digest := digestKey(key)
		if set[digest] {
			found = append(found, digest[:]...)
		}
		return set[digest] != keepsFound
	})
	return kept, found
}

// fingerprint is equal for two lookups whose rows look the same.
func (t *Table[T]) fingerprint() (string, error) {
	shape := *t.Shape
	shape.Envelope = nil
	text, err := json.Marshal(shape)
	return digest(string(text), t.Topic, t.Handle, t.Order, t.Version), err
}

// checkLiterals refuses keys from a post or an offset that could change a statement.
func checkLiterals(literal *regexp.Regexp, table string, keys ...[]string) error {
	for _, key := range slices.Concat(keys...) {
		if !literal.MatchString(key) {
			return fmt.Errorf("key %q of table %s is not a valid literal", key, table)
		}
	}
	return nil
}

func postName(task int) string { return "snapshot.task." + strconv.Itoa(task) }

func (p *post) note(task int) (connectors.Offset, error) {
	text, err := json.Marshal(p)
	return connectors.Offset{
		Partition: map[string]any{"note": postName(task)}, Position: map[string]any{"post": json.RawMessage(text)},
	}, err
}

func decodePost(name string, value json.RawMessage) (*post, error) {
	var note struct {
		Post post `json:"post"`
	}
	if value != nil {
		if err := json.Unmarshal(value, &note); err != nil {
			return nil, fmt.Errorf("the stored note %s is damaged: %w", name, err)
		}
	}
	return &note.Post, nil
}

// lastPost returns the committed post of a task, which is empty if there is none.
func lastPost(ctx context.Context, peers connectors.Peers, task int) (*post, error) {
	value, err := peers.Note(ctx, postName(task))
	if err != nil {
		return nil, fmt.Errorf("cannot read the snapshot's progress of task %d: %w", task, err)
	}
	return decodePost(postName(task), value)
}

// followPosts calls seen with the posts of the first n tasks.
func followPosts(ctx context.Context, peers connectors.Peers, n int, seen func(int, *post) error) error {
	var names []string
	for task := range n {
		names = append(names, postName(task))
	}
	return peers.Follow(ctx, names, func(name string, value json.RawMessage) error {
		p, err := decodePost(name, value)
		if err != nil {
			return err
		}
		return seen(slices.Index(names, name), p)
	})
}
