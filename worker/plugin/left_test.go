package plugin

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

// What a killed node has left goes; a function that answers, and one that still starts, stay.
func TestSweep(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "sweep-") //nolint:usetesting // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	now := time.Now()
	place := func(name string, socket, answers bool, age time.Duration) {
		t.Helper()
		at := filepath.Join(dir, dirPrefix+name)
		if err := os.Mkdir(at, 0o700); err != nil {
			t.Fatal(err)
		}
		if socket {
			bindSocket(t, filepath.Join(at, socketName), answers)
		}
		if err := os.Chtimes(at, now.Add(-age), now.Add(-age)); err != nil {
			t.Fatal(err)
		}
	}
	place("dead", true, false, 2*time.Minute)
	place("works", true, true, 48*time.Hour)
	place("new", true, false, time.Second)
	place("starts", false, false, 2*time.Minute)
	place("never", false, false, 2*time.Hour)
	sweep(dir, now)
	left, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range left {
		left[i] = filepath.Base(left[i])[len(dirPrefix):]
	}
	if want := []string{"new", "starts", "works"}; !slices.Equal(left, want) {
		t.Errorf("left are %v, want %v", left, want)
	}
}

// bindSocket creates a Unix socket. One that must refuse connections never listens. Closing a listener is not enough: a
// process that another test is starting holds a copy of it until its exec.
func bindSocket(t *testing.T, path string, listens bool) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	err = syscall.Bind(fd, &syscall.SockaddrUnix{Name: path})
	if err == nil && listens {
		err = syscall.Listen(fd, 1)
	}
	if err != nil {
		t.Fatal(err)
	}
}
