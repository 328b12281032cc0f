package codestore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// MaxBlob is how large one version's code may be, in bytes.
const MaxBlob = 256 << 20

var (
	// ErrNotHere: the store has no such blob.
	ErrNotHere = errors.New("this node does not have the code")
	// ErrDigest: the bytes are not those that the digest names: they were changed or cut off on the way.
	ErrDigest = errors.New("the content does not match its SHA-256")
	// ErrFull: the store's bound is reached.
	ErrFull = errors.New("the store for code is full")
	// ErrTooLarge: a blob is larger than MaxBlob.
	ErrTooLarge = fmt.Errorf("code is larger than %d MiB", MaxBlob>>20)
)

// Store is a directory of blobs. Safe for concurrent use.
type Store struct {
	dir string
	max int64

	mu sync.Mutex // guards: room, the order of renames and removals
	// room is what uploads that are under way have taken of max.
	room int64
}

// Open makes a store of a directory, which is made when it is not there. What an earlier process left half written is removed. It holds no more
// than limit bytes.
func Open(dir string, limit int64) (*Store, error) {
	if err := errors.Join(
		os.MkdirAll(dir, 0o700),
		os.Chmod(dir, 0o700),
	); err != nil { // no other user of the machine is to read the code
		return nil, fmt.Errorf("cannot use the store for function code: %w", err)
	}
	half, err := filepath.Glob(filepath.Join(dir, "*"+partial))
	for _, name := range half {
		err = errors.Join(err, os.Remove(name))
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use the store for function code: %w", err)
	}
	return &Store{dir: dir, max: limit}, nil
}

// partial ends the names of what is not whole yet.
const partial = ".partial"

// Valid reports whether a digest is one: 64 digits of lower-case hex. It is a file's name, so nothing else may pass.
func Valid(digest string) bool {
	b, err := hex.DecodeString(digest)
	return err == nil && len(b) == sha256.Size && digest == strings.ToLower(digest)
}

// Digest of bytes.
func Digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

func (s *Store) path(digest string) string { return filepath.Join(s.dir, digest) }

// Size is how large a blob is; ErrNotHere.
func (s *Store) Size(digest string) (int64, error) {
	if !Valid(digest) {
		return 0, ErrNotHere
	}
	st, err := os.Stat(s.path(digest))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, ErrNotHere
	case err != nil:
		return 0, fmt.Errorf("cannot use the store for function code: %w", err)
	}
	return st.Size(), nil
}

// Open opens a blob for reading; ErrNotHere.
func (s *Store) Open(digest string) (*os.File, error) {
	if !Valid(digest) {
		return nil, ErrNotHere
	}
	f, err := os.Open(s.path(digest))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, ErrNotHere
	case err != nil:
		return nil, fmt.Errorf("cannot use the store for function code: %w", err)
	}
	return f, nil
}

// Keep counts as a use of a blob that is there, so that it is not removed soon; ErrNotHere.
func (s *Store) Keep(digest string) error {
	if !Valid(digest) {
		return ErrNotHere
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	err := os.Chtimes(s.path(digest), now, now)
	if errors.Is(err, fs.ErrNotExist) {
		return ErrNotHere
	}
	return err
}

// Put stores what r gives, if it has the digest; the blob is there whole and synced, or not at all (I7). Putting what is there again is no error, and
// counts as a use.
func (s *Store) Put(ctx context.Context, digest string, r io.Reader) (err error) {
	if !Valid(digest) {
		return fmt.Errorf("%q is not a SHA-256 in lower-case hexadecimal digits", digest)
	}
	if err := s.Keep(digest); !errors.Is(err, ErrNotHere) {
		return err
	}
	used, err := s.used()
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(s.dir, digest+".*"+partial)
	if err != nil {
		return fmt.Errorf("cannot use the store for function code: %w", err)
	}
	w := &bounded{ctx: ctx, s: s, used: used, f: f}
	defer func() {
		s.release(w.n)
		if err != nil {
			_ = f.Close()
			_ = os.Remove(f.Name())
		}
	}()
	sum := sha256.New()
	if _, err := io.Copy(io.MultiWriter(w, sum), r); err != nil {
		return fmt.Errorf("cannot store code %s: %w", digest, err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != digest {
		return fmt.Errorf("cannot store code %s: %w; its SHA-256 is %s", digest, ErrDigest, got)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("cannot store code %s: %w", digest, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.Rename(f.Name(), s.path(digest)); err != nil {
		return fmt.Errorf("cannot store code %s: %w", digest, err)
	}
	return syncDir(s.dir)
}

// bounded writes to a file while there is room.
type bounded struct {
	ctx     context.Context
	s       *Store
	f       *os.File
	used, n int64
}

func (w *bounded) Write(b []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	if w.n+int64(len(b)) > MaxBlob {
		return 0, ErrTooLarge
	}
	w.s.mu.Lock()
	full := w.used+w.s.room+int64(len(b)) > w.s.max
	if !full {
		w.s.room += int64(len(b))
		w.n += int64(len(b))
	}
	w.s.mu.Unlock()
	if full {
		return 0, fmt.Errorf("%w: the store has %d MiB, and at most %d MiB are allowed", ErrFull, w.used>>20, w.s.max>>20)
	}
	return w.f.Write(b)
}

func (s *Store) release(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.room -= n
}

// Blobs calls f with each blob that is there, and how long ago it was put or put again.
func (s *Store) Blobs(f func(digest string, size int64, age time.Duration)) error {
	list, err := os.ReadDir(s.dir)
	if err != nil {
		return fmt.Errorf("cannot use the store for function code: %w", err)
	}
	for _, e := range list {
		if st, err := e.Info(); err == nil && Valid(e.Name()) {
			f(e.Name(), st.Size(), time.Since(st.ModTime()))
		}
	}
	return nil
}

// used is how many bytes there are.
func (s *Store) used() (n int64, err error) {
	err = s.Blobs(func(_ string, size int64, _ time.Duration) { n += size })
	return n, err
}

// Remove removes a blob, if it was neither put nor put again within age.
func (s *Store) Remove(digest string, age time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	st, err := os.Stat(s.path(digest))
	if err != nil || time.Since(st.ModTime()) < age {
		return nil // gone, or wanted again
	}
	return os.Remove(s.path(digest))
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
