package auditsink

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/dirlock"
)

// files keep each chain in a directory, <path>/<topic>/<partition>/, in files that are named by the number of their first entry.
type files struct {
	path   string
	rotate int64
	secret []byte
	open   map[connectors.TopicPartition]*file
}

type file struct {
	dir  string
	lock *dirlock.Lock
	f    *os.File // the last one; nil: the next entry begins one
	size int64
}

const ending = ".jsonl"

// maxLine bounds what is read as one entry: more than a record can be.
const maxLine = 256 << 20

func (s *files) shown() string { return s.path }

// last implements store: it reads the last file from its start. What a crash left of entries that were never published is cut off.
func (s *files) last(_ context.Context, tp connectors.TopicPartition, published int64) (*Entry, error) {
	s.release(tp)
	p := &file{dir: filepath.Join(s.path, tp.Topic, strconv.Itoa(int(tp.Partition)))}
	e, err := s.enter(p, published)
	if err != nil {
		p.close()
		return nil, diskError(fmt.Errorf("%s: %w", p.dir, err))
	}
	s.open[tp] = p
	return e, nil
}

func (s *files) enter(p *file, published int64) (*Entry, error) {
	if err := os.MkdirAll(p.dir, 0o750); err != nil {
		return nil, err
	}
	lock, err := dirlock.Acquire(p.dir, 0o640)
	if err != nil {
		return nil, err
	}
	p.lock = lock
	names, err := chainFiles(p.dir)
	for len(names) > 0 && err == nil {
		name := names[len(names)-1]
		names = names[:len(names)-1]
		if p.f, err = os.OpenFile(name, os.O_RDWR|os.O_APPEND, 0); err != nil {
			return nil, err
		}
		w := &walker{secret: s.secret}
		p.size, err = follow(p.f, w)
		next, _ := strconv.ParseInt(strings.TrimSuffix(filepath.Base(name), ending), 10, 64) // a file is named by its first entry
		if w.last != nil {
			next = w.last.N + 1
		}
		beyond := published > 0 && next > published
		if err != nil && !errors.Is(err, errTorn) && !beyond {
			return nil, fmt.Errorf("%s: %w; see millrace verify audit", name, err)
		}
		if err != nil { // a crash's doing
			if err = p.f.Truncate(p.size); err != nil {
				return nil, err
			}
		}
		if w.last != nil {
			return w.last, p.f.Sync()
		}
		// Nothing of it was whole.
		err = errors.Join(p.f.Close(), os.Remove(name))
		p.f = nil
	}
	return nil, err
}

// chainFiles are those of a chain, in order.
func chainFiles(dir string) ([]string, error) {
	names, err := filepath.Glob(filepath.Join(globSafe.Replace(dir), "*"+ending))
	slices.Sort(names)
	return names, err
}

var globSafe = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

var errTorn = errors.New("the last line of the file is incomplete")

// follow walks a file, which may begin anywhere in the chain, and returns up to where it is sound. A message of which it has only some records is torn:
// the next offset would pass over the others (I3).
func follow(r io.Reader, w *walker) (size int64, err error) {
	var broken error
	var at int64
	var whole *Entry // the last of the last whole message
	err = lines(r, func(line []byte) {
		if broken != nil {
			return
		}
		if w.last == nil {
			w.last, broken = parseLine(w.secret, line)
		} else {
			broken = w.step(line)
		}
		if broken != nil {
			return
		}
		if at += int64(len(line)) + 1; !w.last.More {
			size, whole = at, w.last
		}
	})
	if w.last = whole; size < at {
		err = cmp.Or(err, errTorn)
	}
	return size, cmp.Or(broken, err)
}

// lines calls each for the whole lines of a file. The rest of it is errTorn.
func lines(r io.Reader, each func([]byte)) error {
	in := bufio.NewReaderSize(r, 1<<20)
	for {
		line, err := readLine(in)
		switch {
		case errors.Is(err, io.EOF) && len(line) == 0:
			return nil
		case errors.Is(err, io.EOF):
			return errTorn
		case err != nil:
			return err
		}
		each(bytes.TrimSuffix(line, []byte("\n")))
	}
}

func readLine(in *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
		if len(line) > maxLine {
			return line, errors.New("a line of the file is not a valid entry")
		}
	}
}

// append implements store.
func (s *files) append(_ context.Context, list []batch) error {
	for _, b := range list {
		if err := s.write(s.open[b.tp], b); err != nil {
			return diskError(fmt.Errorf("%s: %w", s.open[b.tp].dir, err))
		}
	}
	return nil
}

func (s *files) write(p *file, b batch) error {
	if p.f != nil && p.size >= s.rotate {
		if err := p.f.Close(); err != nil {
			return err
		}
		p.f, p.size = nil, 0
	}
	begun := p.f == nil
	if begun {
		f, err := os.OpenFile(filepath.Join(p.dir, fmt.Sprintf("%020d%s", b.first, ending)), os.O_CREATE|os.O_EXCL|os.O_RDWR|os.O_APPEND, 0o640)
		if err != nil {
			return err
		}
		p.f = f
	}
	var all []byte
	for _, line := range b.lines {
		all = append(append(all, line...), '\n')
	}
	if _, err := p.f.Write(all); err != nil {
		return err
	}
	p.size += int64(len(all))
	if err := p.f.Sync(); err != nil || !begun {
		return err
	}
	d, err := os.Open(p.dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// diskError marks what a freed disk mends as worth trying again.
func diskError(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EIO) {
		return connectors.Retriable(err)
	}
	return err
}

func (s *files) release(tp connectors.TopicPartition) {
	if p := s.open[tp]; p != nil {
		p.close()
		delete(s.open, tp)
	}
}

func (s *files) close() {
	for tp := range s.open {
		s.release(tp)
	}
}

func (p *file) close() {
	if p.f != nil {
		_ = p.f.Close()
	}
	p.lock.Release()
}
