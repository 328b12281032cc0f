package node

import (
	"fmt"
	"os"
	"syscall"
)

// releaseCodePages unmaps the code that package initialisation has touched, most of which never runs again. The kernel
// maps a page again when it is needed. Without Linux's /proc, the function does nothing.
func releaseCodePages() {
	mappings, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return
	}
	var start, end uintptr
	if _, err := fmt.Sscanf(string(mappings), "%x-%x r-xp", &start, &end); err == nil {
		_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, start, end-start, syscall.MADV_DONTNEED)
	}
}
