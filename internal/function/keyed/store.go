package keyed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"
)

// Entry is a key with its value. A nil Value deletes the key.
type Entry struct {
	Key   string
	Value []byte
}

// KeyBytesMax is the size of the longest key.
const KeyBytesMax = bbolt.MaxKeySize

// These limits bound the memory of a Store.
const (
	// A bbolt transaction holds each changed page in memory.
	writesMax, writeBytesMax = 1024, 4 << 20
	// The buffer grows with the file, so that a flush has several writes for each page that it rewrites.
	bufferBytesMin, bufferBytesMax = 8 << 20, 32 << 20
)

var bucketName = []byte("state")

// Store is an ordered map in a temporary file. It is safe for concurrent use. After an error, reads return nothing and
// writes have no effect: check Err before you commit a result.
type Store struct {
	canceled atomic.Bool

	mu            sync.Mutex // guards the other fields
	db            *bbolt.DB
	tx            *bbolt.Tx
	bucket        *bbolt.Bucket
	writes, bytes int // of tx
	err           error
	// buffer has the writes that tx lacks; nil is a delete.
	buffer   map[string][]byte
	buffered int
	// read estimates the bytes that reads have mapped since the last check. mapped is the lowest recent mappedBytes.
	read, mapped int
	written      *filter
}

// Open creates an empty store in a directory; "" is the one for temporary files.
func Open(dir string) (*Store, error) {
	s := &Store{buffer: map[string][]byte{}, written: new(filter)}
	if dir != "" {
		if s.err = os.MkdirAll(dir, 0o700); s.err != nil {
			return nil, s.Err()
		}
	}
	s.db, s.err = bbolt.Open(dir, 0o600, &bbolt.Options{
		NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
		OpenFile: func(dir string, _ int, _ os.FileMode) (*os.File, error) {
			f, err := os.CreateTemp(dir, "state-")
			if err != nil {
				return nil, err
			}
			return f, os.Remove(f.Name()) // the kernel frees the space even after kill -9
		},
	})
	if s.err != nil {
		return nil, s.Err()
	}
	s.begin()
	return s, nil
}

func (s *Store) begin() {
	s.writes, s.bytes = 0, 0
	if s.tx, s.err = s.db.Begin(true); s.err == nil {
		s.bucket, s.err = s.tx.CreateBucketIfNotExists(bucketName)
	}
	if s.err == nil {
		s.bucket.FillPercent = 0.8 // a flush writes in order, and would leave pages half empty
	}
}

// Err returns the first error.
func (s *Store) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return fmt.Errorf("cannot keep the state on this worker's disk: %w", s.err)
	}
	return nil
}

// Cancel fails a running flush, which can take seconds, and all later ones. It does not block.
func (s *Store) Cancel() { s.canceled.Store(true) }

// Close discards the store.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tx != nil {
		_ = s.tx.Rollback()
	}
	s.err = errors.Join(os.ErrClosed, s.db.Close())
}

// Get returns a key's value, or nil. The caller must not change it.
func (s *Store) Get(key string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return nil
	}
	value, buffered := s.buffer[key]
	if !buffered && s.written.mayHave(key) {
		value = bytes.Clone(s.bucket.Get([]byte(key)))
		s.noteRead(len(value))
	}
	return value
}

// Put writes entries in order. The caller must not change their values afterwards.
func (s *Store) Put(entries ...Entry) { s.put(bufferBytesMin, entries...) }

// Load is Put with the largest buffer, for a restore.
func (s *Store) Load(e Entry) { s.put(bufferBytesMax, e) }

func (s *Store) put(bufferBytes int64, entries ...Entry) {
	const overhead = 16 // of an entry in the file
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return
	}
	for _, e := range entries {
		old, known := s.buffer[e.Key]
		if s.buffered += len(e.Value) - len(old); !known {
			s.buffered += len(e.Key) + overhead
		}
		s.buffer[e.Key] = e.Value
	}
	if int64(s.buffered) >= min(max(s.tx.Size()/32, bufferBytes), bufferBytesMax) {
		s.flush()
	}
}

// flush writes the buffer in the order of its keys.
func (s *Store) flush() {
	if len(s.buffer) == 0 {
		return
	}
	entries := make([]Entry, 0, len(s.buffer))
	for key, value := range s.buffer {
		entries = append(entries, Entry{key, value})
	}
	s.buffer, s.buffered = make(map[string][]byte, min(len(entries), 1<<16)), 0
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Key, b.Key) })
	for i := 0; i < len(entries) && s.err == nil; i++ {
		s.write(entries[i])
	}
}

func (s *Store) write(e Entry) {
	switch {
	case s.canceled.Load():
		s.err = context.Canceled
	case e.Value == nil:
		s.err = s.bucket.Delete([]byte(e.Key))
	default:
		s.written.add(e.Key)
		s.err = s.bucket.Put([]byte(e.Key), e.Value)
	}
	s.writes, s.bytes = s.writes+1, s.bytes+len(e.Key)+len(e.Value)
	if s.err != nil || s.writes < writesMax && s.bytes < writeBytesMax {
		return
	}
	if s.err = s.tx.Commit(); s.err == nil {
		s.begin()
	}
	if s.err == nil {
		s.noteRead(writesMax * faultBytes)
	}
}

// Scan returns the next entries with a prefix after a key, in order: at most limit, and fewer if they are large. An
// empty result means that there are no more.
func (s *Store) Scan(prefix, after string, limit int) (out []Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.flush(); s.err != nil {
		return nil
	}
	cursor, size := s.bucket.Cursor(), 0
	k, v := cursor.Seek([]byte(max(prefix, after+"\x00")))
	for k != nil && bytes.HasPrefix(k, []byte(prefix)) && len(out) < limit && size < writeBytesMax {
		out, size = append(out, Entry{string(k), bytes.Clone(v)}), size+len(v)
		k, v = cursor.Next()
	}
	s.noteRead(size + len(out)*faultBytes/32) // neighbouring keys share a page, but pages are scattered
	return out
}
