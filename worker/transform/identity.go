package transform

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// messageID returns the id of a message that has an offset.
func messageID(m *kafka.Fetched) string {
	id := m.Topic + "-" + strconv.Itoa(int(m.Partition)) + "@" + strconv.FormatInt(m.Offset, 10)
	if m.LogPosition != 0 {
		id += ":" + strconv.FormatUint(m.LogPosition, 16)
	}
	if m.Part != 0 {
		id += "-" + strconv.Itoa(m.Part)
	}
	return id
}

// recordID returns the id of a raw record, or "" if the SDKs can make it from the record's place.
func recordID(m *kafka.Fetched) string {
	if m.Offset < 0 || m.LogPosition == 0 && m.Part == 0 {
		return ""
	}
	return messageID(m)
}

// changeIDs makes the ids of a call's changes. They share their memory.
type changeIDs struct {
	all strings.Builder
	// text is the input of a hash.
	text []byte
}

// idTextBytesMax bounds the buffer that changeIDs keeps.
const idTextBytesMax = 64 << 10

// reset begins a new block of the size of the last one. Earlier ids stay valid.
func (ids *changeIDs) reset() {
	size := ids.all.Len()
	ids.all.Reset()
	ids.all.Grow(size)
	if cap(ids.text) > idTextBytesMax {
		ids.text = nil
	}
}

// of returns the id of a message's nth change. It is the same in every retry. A source's messages
// have no offset yet, so their content and their position in the source's log identify them.
func (ids *changeIDs) of(m *kafka.Fetched, c *change.Change, nth int) string {
	if m.Offset >= 0 && nth > 0 {
		return messageID(m) + "." + strconv.Itoa(nth)
	} else if m.Offset >= 0 {
		return messageID(m)
	}
	source, position := &c.Source, m.LogPosition
	if position != 0 { // the message has the position of its first row
		position += uint64(m.Part + c.Index)
	}
	var sum [16]byte
	text := append(ids.text[:0], c.Op...)
	if source.Snapshot { // its time and GTID differ when the row is read again
		text = binary.AppendUvarint(text, position)
		for _, f := range c.Row {
			text = append(append(text, f.Name...), 0, byte(f.Type))
			text = append(binary.AppendUvarint(text, uint64(len(f.Value))), f.Value...)
		}
		sum = xxh3.Hash128(text).Bytes() // SHA-256 took a tenth of a load's time
	} else {
		text = strconv.AppendInt(append(text, ' '), source.TimeMS, 10)
		text = strconv.AppendUint(append(append(append(text, ' '), source.GTID...), ' '), position, 10)
		text = appendRows(text, c)
		long := sha256.Sum256(text)
		sum = [16]byte(long[:16])
	}
	ids.text = hex.AppendEncode(append(append(text[:0], m.Topic...), '-'), sum[:])
	start := ids.all.Len()
	ids.all.Write(ids.text)
	return ids.all.String()[start:]
}

// appendRows appends the JSON of a change's row, and then that of its old row.
func appendRows(text []byte, c *change.Change) []byte {
	start := len(text)
	text = c.Row.AppendJSON(text)
	if slices.Equal(c.Before, c.Row) { // the source has logged no old values
		return append(text, text[start:]...)
	}
	return c.Before.AppendJSON(text)
}

// keyReader finds the keys of rows. It is safe for concurrent use.
type keyReader struct {
	converters convert.Config

	mu    sync.Mutex    // guards: codec
	codec *change.Codec // nil until it is needed
}

func (k *keyReader) open() (err error) {
	if k.codec != nil {
		return nil
	}
	codec, err := change.NewCodec(k.converters)
	if err == nil {
		k.codec = codec
	}
	return err
}

// ungroup returns a message with a key for each row of a group.
func (k *keyReader) ungroup(group *kafka.Fetched) ([]kafka.Fetched, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.open(); err != nil {
		return nil, err
	}
	return k.codec.Ungroup(group)
}

// nameFailures sets the key of each failure that has none yet.
func (k *keyReader) nameFailures(in []kafka.Fetched, out []pipe.Outcome) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range out {
		if out[i].Action != pipe.Fail || out[i].Key != "" {
			continue
		}
		if k.open() != nil {
			return // raw records need no converters
		}
		out[i].Key = k.codec.KeyLabel(&in[i])
	}
}

// traceBytesMax bounds a stack trace in a task's status.
const traceBytesMax = 4 << 10

// shortTrace cuts the middle of a long trace, because languages put the failing call at either end.
func shortTrace(trace string) string {
	if len(trace) <= traceBytesMax {
		return trace
	}
	return strings.ToValidUTF8(trace[:traceBytesMax/2]+"\n…\n"+trace[len(trace)-traceBytesMax/2:], "")
}
