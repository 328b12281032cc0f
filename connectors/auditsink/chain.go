package auditsink

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
)

// Entry is a line of the log.
type Entry struct {
	// Chain tells the chain from all others, N counts its entries from 1.
	Chain string    `json:"chain"`
	N     int64     `json:"n"`
	At    time.Time `json:"at"`
	Epoch uint64    `json:"epoch"`

	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Began, instead of a record, is what an owner writes first.
	Began *Began `json:"began"`
	// Offset, Timestamp (ms), Key and Value are the record's. What is no JSON is a text, or an object with the bytes in base64.
	Offset    int64           `json:"offset"`
	Timestamp int64           `json:"timestamp"`
	Key       json.RawMessage `json:"key"`
	Value     json.RawMessage `json:"value"`
	// Transaction is the ID of the change's transaction, and Context the application's object for it.
	Transaction string          `json:"transaction"`
	Context     json.RawMessage `json:"context"`
	// UnknownOld lists the columns whose old values are unknown, or is "*" for all but the key.
	UnknownOld json.RawMessage `json:"unknown_old"`
	// More: the next entry is of the same message, which a function made several records of. A file that ends here has lost the rest of it.
	More bool `json:"more"`

	Prev string `json:"prev"`
	Hash string `json:"hash"`
}

// Began says who writes from here on.
type Began struct {
	Connector string `json:"connector"`
	// Next is the offset to go on from; -1: what the consumer group has.
	Next int64 `json:"next"`
	// Keyed: hashes are made with a secret.
	Keyed bool `json:"keyed"`
}

// next is the offset behind the entry; -1: it does not say.
func (e *Entry) next() int64 {
	if e.Began != nil {
		return e.Began.Next
	}
	return e.Offset + 1
}

// A line ends in its hash, which is of all before it.
const (
	hashMember = `,"hash":"`
	tailLength = len(hashMember) + 2*sha256.Size + len(`"}`)
)

// genesis is what stands for the hash before the first entry.
var genesis = strings.Repeat("0", 2*sha256.Size)

func hashOf(secret, body []byte) string {
	h := sha256.New()
	if len(secret) > 0 {
		h = hmac.New(sha256.New, secret)
	}
	h.Write(body)
	return hex.EncodeToString(h.Sum(nil))
}

// parseLine reads an entry, whose hash must fit.
func parseLine(secret, line []byte) (*Entry, error) {
	at := len(line) - tailLength
	if at < 0 || !bytes.HasPrefix(line[at:], []byte(hashMember)) {
		return nil, errors.New("the line is not a valid entry")
	}
	e := &Entry{}
	if err := json.Unmarshal(line, e); err != nil {
		return nil, fmt.Errorf("the line is not a valid entry: %w", err)
	}
	if !hmac.Equal([]byte(e.Hash), []byte(hashOf(secret, line[:at]))) {
		return nil, errHash
	}
	return e, nil
}

var errHash = errors.New("hash and content do not match: the entry was changed")

// link is the end of a chain.
type link struct {
	chain string
	n     int64
	hash  string
	next  int64 // offset; -1: not known
	epoch uint64
}

func newLink() link { return link{chain: rand.Text(), hash: genesis, next: -1} }

func (e *Entry) link() link { return link{e.Chain, e.N, e.Hash, e.next(), e.Epoch} }

// add appends an entry to b; body is what it has beside its place.
func (l *link) add(b, secret []byte, epoch uint64, topic string, partition int32, body []byte) []byte {
	from := len(b)
	l.n++
	b = fmt.Appendf(b, `{"chain":%q,"n":%d,"at":%q,"epoch":%d,"topic":%q,"partition":%d`, l.chain, l.n, time.Now().UTC().Format("2006-01-02T15:04:05.000Z"), epoch, topic, partition)
	b = append(append(append(b, body...), `,"prev":"`...), l.hash...)
	b = append(b, '"')
	l.hash, l.epoch = hashOf(secret, b[from:]), epoch
	return append(append(append(b, hashMember...), l.hash...), `"}`...)
}

// recordBody is a record's part of an entry. more: the next one is of the same message.
func recordBody(r *record.Record, more bool) ([]byte, error) {
	key, err := asJSON(r.Key)
	if err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	value, err := asJSON(r.Value)
	if err != nil {
		return nil, fmt.Errorf("value: %w", err)
	}
	b := strconv.AppendInt([]byte(`,"offset":`), r.Offset, 10)
	b = strconv.AppendInt(append(b, `,"timestamp":`...), r.TimestampMS, 10)
	b = appendOrigin(b, r.Headers)
	b = append(append(b, `,"key":`...), key...)
	b = append(append(b, `,"value":`...), value...)
	if more {
		b = append(b, `,"more":true`...)
	}
	if len(b) > maxLine { // no reader would accept the line
		return nil, fmt.Errorf("%w: it exceeds %d MiB; remove the large column with a step", errTooLarge, maxLine>>20)
	}
	return b, nil
}

// errRows is no record's fault. One message may hold several rows, and none of them is what was in the topic.
var errRows = errors.New("value.converter converts messages to rows, but the audit sink stores unchanged messages: remove the key, or set it to bytes")

// asJSON is a value in one line of JSON: as it came where it is such, else as a text, else its bytes in an object that says so.
func asJSON(v any) ([]byte, error) {
	switch v.(type) {
	case *record.ChangeEvent, *record.KeyRow:
		return nil, errRows
	}
	b, ok := v.([]byte)
	switch {
	case !ok:
		return json.Marshal(v)
	case b == nil:
		return []byte("null"), nil
	case !utf8.Valid(b):
		return json.Marshal(map[string]string{"base64": base64.StdEncoding.EncodeToString(b)})
	case !json.Valid(b):
		return json.Marshal(string(b))
	case bytes.ContainsAny(b, "\r\n"):
		var flat bytes.Buffer
		err := json.Compact(&flat, b)
		return flat.Bytes(), err
	}
	return b, nil
}

// walker follows a chain from entry to entry.
type walker struct {
	secret []byte
	last   *Entry // nil: at the start
}

// step takes the next line. Its error says what is wrong with the link.
func (w *walker) step(line []byte) error {
	e, err := parseLine(w.secret, line)
	n, prev := int64(1), genesis
	if w.last != nil {
		n, prev = w.last.N+1, w.last.Hash
	}
	switch {
	case err != nil:
		return fmt.Errorf("entry %d: %w", n, err)
	case e.N > n:
		return fmt.Errorf("entries %d to %d are missing", n, e.N-1)
	case e.N < n:
		return fmt.Errorf("entry %d is missing: entry %d is in its place", n, e.N)
	case e.Prev != prev || w.last != nil && (e.Chain != w.last.Chain || e.Topic != w.last.Topic || e.Partition != w.last.Partition):
		return fmt.Errorf("entry %d does not contain the hash of the previous entry: one of the two was replaced", n)
	}
	w.last = e
	return nil
}
