// Package fileowner checks who owns a program that a node has found near its binary.
package fileowner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Check returns an error if another user has put path, or a folder above it, into a folder that all users can write to,
// such as /tmp. It trusts root, the user of this process and the owner of the binary. path is absolute.
func Check(path string) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	info, err := os.Stat(binary)
	if err != nil {
		return err
	}
	return check(path, binary, 0, os.Geteuid(), owner(info))
}

func check(path, binary string, trusted ...int) error {
	// The binary's own folders need no check: whoever owns them can replace the binary.
	for ; path != "/" && !strings.HasPrefix(binary, path+"/"); path = filepath.Dir(path) {
		entry, entryErr := os.Lstat(path)
		folder, folderErr := os.Stat(filepath.Dir(path))
		if err := errors.Join(entryErr, folderErr); err != nil {
			return err
		}
		if folder.Mode()&0o002 != 0 && !slices.Contains(trusted, owner(entry)) {
			return fmt.Errorf("%s belongs to user %d, and all users can write to its folder: "+
				"change its owner, or move millrace to a folder of its own", path, owner(entry))
		}
	}
	return nil
}

func owner(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}
