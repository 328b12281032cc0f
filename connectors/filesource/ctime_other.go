//go:build !linux && !darwin && !freebsd && !netbsd

package filesource

import "io/fs"

// ctimeOf returns the time of a file's last change in nanoseconds.
func ctimeOf(st fs.FileInfo) int64 { return st.ModTime().UnixNano() }
