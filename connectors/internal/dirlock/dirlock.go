// Package dirlock keeps two tasks from writing to one directory. The kernel releases the lock of a process that dies.
package dirlock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/millrace/millrace/connectors"
)

// Lock is the lock of one directory.
type Lock struct{ file *os.File }

// Acquire locks the file .lock in dir, which it creates with mode. It does not wait: if another task has the lock, the
// error is retriable.
func Acquire(dir string, mode fs.FileMode) (*Lock, error) {
	f, err := os.OpenFile(filepath.Join(dir, ".lock"), os.O_CREATE|os.O_RDWR, mode)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		err = fmt.Errorf("another task is writing to this directory: %w", err)
		return nil, connectors.Retriable(errors.Join(err, f.Close()))
	}
	return &Lock{f}, nil
}

// Release ends the lock. It does nothing for nil, or the second time.
func (l *Lock) Release() {
	if l == nil {
		return
	}
	// Closing is not enough: a process that the node is starting shares all open files until it runs its program.
	_ = syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN)
	_ = l.file.Close()
}
