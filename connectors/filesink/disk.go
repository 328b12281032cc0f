package filesink

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/dirlock"
)

// disk is a directory. A file in the making ends in .part.
type disk struct {
	root string
	// state is the name of the state files; the other one of the two is read too.
	state string
}

// The names of state files. The first is from when there were only JSON lines; readers of whole directories pass over the second.
const (
	plainState  = "state"
	hiddenState = "_state"
)

func (d *disk) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d *disk) least() int  { return 256 << 10 }
func (d *disk) equal() bool { return false }

func (d *disk) close() {}

func (d *disk) claim(_ context.Context, dir string) (ledger, []byte, error) {
	at := d.path(dir)
	if err := os.MkdirAll(at, 0o755); err != nil {
		return nil, nil, err
	}
	lock, err := dirlock.Acquire(at, 0o644)
	if err != nil {
		return nil, nil, err
	}
	l := &diskLedger{dir: at, name: d.state, lock: lock}
	b, err := l.read()
	if err != nil {
		l.close()
		return nil, nil, err
	}
	return l, b, nil
}

type diskLedger struct {
	dir, name string
	lock      *dirlock.Lock
}

// read returns the state of the last owner: under the other name, if the format was another one then.
func (l *diskLedger) read() ([]byte, error) {
	var last []byte
	for _, name := range []string{plainState, hiddenState} {
		b, err := os.ReadFile(filepath.Join(l.dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if last == nil {
			last = b
			continue
		}
		was, err := parseState(last)
		if err != nil {
			return nil, err
		}
		is, err := parseState(b)
		if err != nil {
			return nil, err
		}
		if is.Epoch > was.Epoch {
			last = b
		}
	}
	return last, nil
}

func (l *diskLedger) save(_ context.Context, b []byte) error {
	tmp := filepath.Join(l.dir, l.name+".tmp")
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp, filepath.Join(l.dir, l.name)); err != nil {
		return err
	}
	return syncDir(l.dir)
}

func (l *diskLedger) close() { l.lock.Release() }

func (d *disk) exists(_ context.Context, name string) (bool, error) {
	_, err := os.Stat(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func (d *disk) create(_ context.Context, name string) (draft, error) {
	path := d.path(name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path+".part", os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, err
	}
	return &diskDraft{f: f, name: name}, nil
}

// resume goes on with a file in the making, of which size bytes count. It returns nil when that was finished after all.
func (d *disk) resume(name string, size int64) (draft, error) {
	path := d.path(name)
	f, err := os.OpenFile(path+".part", os.O_RDWR, 0o644)
	if errors.Is(err, fs.ErrNotExist) {
		// Finished, and the crash came before the next state: nothing is in the making.
		if _, err := os.Stat(path); err != nil {
			return nil, fmt.Errorf("the sink's state file lists a file, but neither %s.part nor the finished file exists: %w",
				path, err)
		}
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err == nil && st.Size() < size {
		err = fmt.Errorf("%s has %d bytes, but the state expects %d: the file was changed or the disk has lost data", f.Name(), st.Size(), size)
	}
	if err == nil {
		err = f.Truncate(size)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &diskDraft{f: f, name: name, size: size}, nil
}

type diskDraft struct {
	f    *os.File
	name string
	size int64
}

// write writes at the place that counts, so that what an earlier attempt left there is overwritten.
func (d *diskDraft) write(_ context.Context, b []byte) error {
	if _, err := d.f.WriteAt(b, d.size); err != nil {
		return err
	}
	d.size += int64(len(b))
	return nil
}

func (d *diskDraft) seal(context.Context) (sealed, error) {
	if err := d.f.Truncate(d.size); err != nil { // what an attempt that failed left behind it
		return sealed{}, err
	}
	if err := d.f.Sync(); err != nil {
		return sealed{}, err
	}
	return sealed{Name: d.name, Size: d.size}, nil
}

func (d *diskDraft) discard(gone bool) {
	_ = d.f.Close()
	if gone {
		_ = os.Remove(d.f.Name())
	}
}

func (d *disk) publish(_ context.Context, s sealed) error {
	path := d.path(s.Name)
	err := os.Rename(path+".part", path)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("the sink's state file lists a file, but neither %s.part nor the finished file exists: %w",
				path, err)
		}
		return nil
	}
	if err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// diskError marks what a freed disk mends as worth trying again.
func diskError(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EIO) {
		return connectors.Retriable(fmt.Errorf("%w (free some space; the task then writes the unflushed records again)", err))
	}
	return err
}
