package keyed

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"

	"go.etcd.io/bbolt"
)

// Entry is a key with its value. A nil Value deletes the key.
type Entry struct {
	Key   string
	Value []byte
}

// KeyBytesMax is the size of the longest key.
const KeyBytesMax = bbolt.MaxKeySize

// A bbolt transaction holds each changed page in memory, so these limits bound the memory of a Store.
const (
	writesMax     = 2048
	writeBytesMax = 8 << 20
)

var bucketName = []byte("state")

// Store is an ordered map in a temporary file. It is safe for concurrent use. After an error, reads return nothing and
// writes have no effect: check Err before you commit a result.
type Store struct {
	mu            sync.Mutex // guards all fields
	db            *bbolt.DB
	tx            *bbolt.Tx
	bucket        *bbolt.Bucket
	writes, bytes int // of tx
	err           error
}

// Open creates an empty store in a directory; "" is the one for temporary files.
func Open(dir string) (*Store, error) {
	s := &Store{}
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

// Close discards the store.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tx != nil {
		_ = s.tx.Rollback()
	}
	s.err = errors.Join(os.ErrClosed, s.db.Close())
}

// Get returns a copy of a key's value, or nil.
func (s *Store) Get(key string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return nil
	}
	return bytes.Clone(s.bucket.Get([]byte(key)))
}

// Put writes entries in order. The caller must not change their values afterwards.
func (s *Store) Put(entries ...Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		switch {
		case s.err != nil:
			return
		case e.Value == nil:
			s.err = s.bucket.Delete([]byte(e.Key))
		default:
			s.err = s.bucket.Put([]byte(e.Key), e.Value)
		}
		s.writes, s.bytes = s.writes+1, s.bytes+len(e.Key)+len(e.Value)
		if s.err == nil && (s.writes >= writesMax || s.bytes >= writeBytesMax) {
			if s.err = s.tx.Commit(); s.err == nil {
				s.begin()
			}
		}
	}
}

// Scan returns the next entries with a prefix after a key, in order: at most limit, and fewer if they are large. An
// empty result means that there are no more.
func (s *Store) Scan(prefix, after string, limit int) (out []Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return nil
	}
	cursor, size := s.bucket.Cursor(), 0
	k, v := cursor.Seek([]byte(max(prefix, after+"\x00")))
	for k != nil && bytes.HasPrefix(k, []byte(prefix)) && len(out) < limit && size < writeBytesMax {
		out, size = append(out, Entry{string(k), bytes.Clone(v)}), size+len(v)
		k, v = cursor.Next()
	}
	return out
}
