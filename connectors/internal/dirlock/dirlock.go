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
// error is retriable, and names its process. Nothing may break the lock: no disk would reject the
// writes of a frozen holder that continues.
func Acquire(dir string, mode fs.FileMode) (*Lock, error) {
	f, err := os.OpenFile(filepath.Join(dir, ".lock"), os.O_CREATE|os.O_RDWR, mode)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = fmt.Errorf("%s has locked this directory: if that worker is frozen, resume it or end it with kill -9; "+
				"if another connector writes here, give each its own directory", readHolder(f))
		} else {
			err = fmt.Errorf("cannot lock %s: %w", f.Name(), err)
		}
		return nil, connectors.Retriable(errors.Join(err, f.Close()))
	}
	// The note only improves a message, so the lock also works on a full disk.
	host, _ := os.Hostname()
	_ = f.Truncate(0)
	_, _ = fmt.Fprintf(f, holderFormat+"\n", os.Getpid(), host)
	return &Lock{f}, nil
}

const holderFormat = "process %d on host %s"

// readHolder describes the process that holds a lock. Earlier releases leave the file empty.
func readHolder(f *os.File) string {
	var pid int
	var host string
	if _, err := fmt.Fscanf(f, holderFormat, &pid, &host); err != nil {
		return "another process"
	}
	return fmt.Sprintf(holderFormat, pid, host)
}

// Release ends the lock. It does nothing for nil, or the second time.
func (l *Lock) Release() {
	if l == nil {
		return
	}
	_ = l.file.Truncate(0)
	// Closing is not enough: a process that the node is starting shares all open files until it runs its program.
	_ = syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN)
	_ = l.file.Close()
}
