// Package cgroup reads how much memory Linux lets this process have: in a container, under systemd, or in any other
// control group of version 1 or 2.
package cgroup

import (
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
)

// Memory is the control group that bounds the process's memory most.
type Memory struct {
	dir   string
	v2    bool
	limit int64
}

// Own returns the group of this process; nil: its memory has no bound, or the system is not Linux.
func Own() *Memory { return find("/") }

// find is Own on a file system that begins at root.
func find(root string) *Memory {
	groups, err := os.ReadFile(filepath.Join(root, "proc/self/cgroup"))
	if err != nil {
		return nil
	}
	var tightest *Memory
	for line := range strings.Lines(string(groups)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		mount, v2 := "sys/fs/cgroup/memory", parts[0] == "0"
		switch {
		case v2:
			mount = "sys/fs/cgroup"
		case !strings.Contains(","+parts[1]+",", ",memory,"):
			continue
		}
		// Each group above bounds it as well. In a container the path may be the host's, which is not there: then the mount
		// itself is the group.
		for p := path.Join("/", parts[2]); ; p = path.Dir(p) {
			m := &Memory{dir: filepath.Join(root, mount, p), v2: v2}
			if m.limit = m.read(); m.limit > 0 && (tightest == nil || m.limit < tightest.limit) {
				tightest = m
			}
			if p == "/" {
				break
			}
		}
	}
	return tightest
}

// none is a limit that is none: version 1 writes the largest number of pages.
const none = 1 << 60

// read returns the group's own limit in bytes; 0: it has none.
func (m *Memory) read() int64 {
	files := []string{"memory.limit_in_bytes"}
	if m.v2 {
		files = []string{"memory.max", "memory.high"} // above high the kernel slows the process down until it is of no use
	}
	least := int64(0)
	for _, f := range files {
		if n := m.number(f); n > 0 && n < none && (least == 0 || n < least) {
			least = n
		}
	}
	return least
}

// number reads a file that holds one number; 0: it does not.
func (m *Memory) number(file string) int64 {
	b, err := os.ReadFile(filepath.Join(m.dir, file))
	if err != nil {
		return 0
	}
	n, _ := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	return n
}

// field reads a number from a file with one name and number a line; 0: it is not there.
func (m *Memory) field(file, name string) int64 {
	b, err := os.ReadFile(filepath.Join(m.dir, file))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if k, v, _ := strings.Cut(strings.TrimSpace(line), " "); k == name {
			n, _ := strconv.ParseInt(v, 10, 64)
			return n
		}
	}
	return 0
}

// Limit is how many bytes the group may have.
func (m *Memory) Limit() int64 { return m.limit }

// Used is how many bytes the group has, without the file cache that the kernel would give back.
func (m *Memory) Used() int64 {
	if m.v2 {
		return m.number("memory.current") - m.field("memory.stat", "inactive_file")
	}
	return m.number("memory.usage_in_bytes") - m.field("memory.stat", "total_inactive_file")
}

// Kills is how many processes of the group the kernel has killed for want of memory.
func (m *Memory) Kills() int64 {
	if m.v2 {
		return m.field("memory.events", "oom_kill")
	}
	return m.field("memory.oom_control", "oom_kill")
}
