package keyed

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
)

// Pages of the file count as the process's memory once it has read them. Linux maps faultBytes at a time.
const mappedBytesMax, faultBytes = 16 << 20, 64 << 10

// noteRead unmaps the file's pages when they exceed mappedBytesMax. They stay in the kernel's cache.
func (s *Store) noteRead(size int) {
	if s.read += size + faultBytes; s.read < mappedBytesMax/2 || s.tx.Size() < mappedBytesMax {
		return
	}
	now := mappedBytes()
	if s.read, s.mapped = 0, min(s.mapped, now); now-s.mapped > mappedBytesMax {
		_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, s.db.Info().Data, uintptr(s.tx.Size()), syscall.MADV_DONTNEED)
		s.mapped = mappedBytes()
	}
}

// mappedBytes returns the resident size of all files that the process has mapped, or 0 outside Linux.
func mappedBytes() int {
	text, _ := os.ReadFile("/proc/self/statm")
	fields := bytes.Fields(text)
	if len(fields) < 3 {
		return 0
	}
	pages, _ := strconv.Atoi(string(fields[2]))
	return pages * os.Getpagesize()
}
