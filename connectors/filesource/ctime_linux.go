package filesource

import (
	"io/fs"
	"syscall"
)

// ctimeOf returns the time of a file's last change in nanoseconds. No program can set it back.
func ctimeOf(st fs.FileInfo) int64 {
	if s, ok := st.Sys().(*syscall.Stat_t); ok {
		return s.Ctim.Nano()
	}
	return st.ModTime().UnixNano()
}
