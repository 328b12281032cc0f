// Package code has the files of deployed functions on a worker's disk.
//
// They are fetched from a coordinator when the first instance needs them, checked against their digest, unpacked once, shared by all instances of
// that version on the worker, and kept for later ones as long as there is room. A Cache belongs to one process: what an earlier one left is removed.
package code

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/function/codestore"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Cache is a directory of unpacked code. Safe for concurrent use.
type Cache struct {
	dir   string
	max   int64
	fetch func(ctx context.Context, digest string, put func(io.Reader) error) error
	log   *slog.Logger

	mu      sync.Mutex // guards: what follows, but for what entries do once they are ready
	opened  bool
	entries map[string]*entry
	size    int64
}

// entry is one version's code: on its way until ready is closed.
type entry struct {
	ready chan struct{}
	err   error // valid once ready is closed
	size  int64
	users int
	used  time.Time
}

// New makes a cache in a directory of its own, of at most limit bytes, without touching anything. fetch gives the bytes that a digest names.
func New(dir string, limit int64, fetch func(ctx context.Context, digest string, put func(io.Reader) error) error, log *slog.Logger) *Cache {
	return &Cache{dir: dir, max: limit, fetch: fetch, log: log, entries: map[string]*entry{}}
}

// Use returns the directory with a version's files. They stay until release is called.
func (c *Cache) Use(ctx context.Context, code *clusterv1.FunctionCode) (dir string, release func(), err error) {
	key := code.Digest
	if code.File != "" {
		key += "-" + codestore.Digest([]byte(code.File))[:16]
	}
	if !codestore.Valid(code.Digest) {
		return "", nil, fmt.Errorf("code of the function: %q is not a SHA-256", code.Digest)
	}
	for {
		e, mine, err := c.take(key, code.Size)
		if err != nil {
			return "", nil, err
		}
		if mine {
			e.err = c.bring(ctx, key, code)
			c.brought(key, e)
		}
		select {
		case <-e.ready:
		case <-ctx.Done():
			c.release(e)
			return "", nil, ctx.Err()
		}
		if e.err == nil {
			var once sync.Once
			return filepath.Join(c.dir, key), func() { once.Do(func() { c.release(e) }) }, nil
		}
		if mine || ctx.Err() != nil {
			return "", nil, e.err
		}
		// Another's context may have ended in the middle of it: try with our own.
	}
}

// take returns the entry of a key, with one more user; mine: the caller is to bring what is in it.
func (c *Cache) take(key string, size int64) (e *entry, mine bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.opened {
		if err := errors.Join(os.RemoveAll(c.dir), os.MkdirAll(c.dir, 0o711)); err != nil {
			return nil, false, fmt.Errorf("cannot use the directory for function code: %w", err)
		}
		c.opened = true
	}
	if e := c.entries[key]; e != nil {
		e.users++
		return e, false, nil
	}
	for c.size+size > c.max {
		oldest := c.oldest()
		if oldest == "" {
			return nil, false, fmt.Errorf("the functions on this node use %d MiB of code, and another %d MiB do not fit: raise function-cache-max-mb (%d) on this node", c.size>>20, size>>20, c.max>>20)
		}
		c.size -= c.entries[oldest].size
		delete(c.entries, oldest)
		if err := os.RemoveAll(filepath.Join(c.dir, oldest)); err != nil {
			c.log.Warn("cannot remove unused code", "dir", oldest, "err", err)
		}
	}
	e = &entry{ready: make(chan struct{}), size: size, users: 1}
	c.entries[key] = e
	c.size += size
	return e, true, nil
}

// oldest is the key that nobody has used for longest; empty: all are in use.
func (c *Cache) oldest() (key string) {
	for k, e := range c.entries {
		if e.users == 0 && (key == "" || e.used.Before(c.entries[key].used)) {
			key = k
		}
	}
	return key
}

// brought says that an entry is ready, or that there is none.
func (c *Cache) brought(key string, e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.err != nil {
		c.size -= e.size
		delete(c.entries, key)
	}
	close(e.ready)
}

func (c *Cache) release(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.users--
	e.used = time.Now()
}

// bring fetches, checks and unpacks code. The directory is there whole, or not at all.
func (c *Cache) bring(ctx context.Context, key string, code *clusterv1.FunctionCode) (err error) {
	began := time.Now()
	blobs, err := codestore.Open(filepath.Join(c.dir, key+".blob"), code.Size)
	if err != nil {
		return err
	}
	half := filepath.Join(c.dir, key+".half")
	defer func() {
		err = errors.Join(err, os.RemoveAll(filepath.Join(c.dir, key+".blob")), os.RemoveAll(half))
	}()
	if err := c.fetch(ctx, code.Digest, func(r io.Reader) error { return blobs.Put(ctx, code.Digest, r) }); err != nil {
		return err
	}
	blob, err := blobs.Open(code.Digest)
	if err != nil {
		return err
	}
	defer blob.Close()
	if err := os.MkdirAll(half, 0o755); err != nil {
		return fmt.Errorf("cannot use the directory for function code: %w", err)
	}
	if err := codestore.Unpack(blob, code.File, half); err != nil {
		return err
	}
	if err := os.Rename(half, filepath.Join(c.dir, key)); err != nil {
		return fmt.Errorf("cannot use the directory for function code: %w", err)
	}
	c.log.Info("downloaded a function's code", "digest", code.Digest, "bytes", code.Size, "elapsed",
		time.Since(began).Round(time.Millisecond))
	return nil
}
