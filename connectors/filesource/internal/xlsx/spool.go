package xlsx

import (
	"fmt"
	"io"
	"os"
)

// spoolMemoryBytes lets small workbooks do without a temporary directory. In large ones, it covers
// the frequent shared strings, because these come first.
const spoolMemoryBytes = 4 << 20

// spool stores its first bytes in memory, and the rest in a temporary file.
type spool struct {
	head []byte
	tail *os.File
}

// Write appends bytes.
func (s *spool) Write(b []byte) (int, error) {
	inMemory := min(len(b), spoolMemoryBytes-len(s.head))
	s.head = append(s.head, b[:inMemory]...)
	if inMemory == len(b) {
		return inMemory, nil
	}
	if s.tail == nil {
		file, err := os.CreateTemp("", "millrace-workbook-*")
		if err != nil {
			return inMemory, fmt.Errorf("a large workbook needs a writable TMPDIR: %w", err)
		}
		_ = os.Remove(file.Name()) // where the system allows it, even a crash leaves no file
		s.tail = file
	}
	n, err := s.tail.Write(b[inMemory:])
	return inMemory + n, err
}

// ReadAt implements io.ReaderAt.
func (s *spool) ReadAt(b []byte, offset int64) (int, error) {
	if offset < 0 {
		return 0, os.ErrInvalid
	}
	headBytes := int64(len(s.head))
	inMemory := copy(b, s.head[min(offset, headBytes):])
	if inMemory == len(b) {
		return inMemory, nil
	}
	if s.tail == nil {
		return inMemory, io.EOF
	}
	n, err := s.tail.ReadAt(b[inMemory:], max(offset-headBytes, 0))
	return inMemory + n, err
}

func (s *spool) close() {
	if s.tail != nil {
		_ = s.tail.Close()
		_ = os.Remove(s.tail.Name())
	}
}
