package runtimes

import (
	"context"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"time"
)

// The labels, with example values.
const (
	Prefix   = "runtime."
	Platform = Prefix + "platform" // linux/amd64
	Python   = Prefix + "python"   // 3.11
	Node     = Prefix + "node"     // 20
	Glibc    = Prefix + "glibc"    // 2.36
)

// Key is the setting of a function's version that lists the labels it needs, without their prefix.
const Key = "function.runtime"

// Detect returns the labels of this machine.
func Detect(ctx context.Context) map[string]string {
	labels := map[string]string{Platform: runtime.GOOS + "/" + runtime.GOARCH}
	probe := func(label, pattern, program, argument string) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		cmd := exec.CommandContext(ctx, program, argument)
		cmd.WaitDelay = time.Second
		out, _ := cmd.Output() // a missing program gives no label
		if m := regexp.MustCompile(pattern).FindSubmatch(out); m != nil {
			labels[label] = string(m[1])
		}
	}
	probe(Python, `^Python (\d+\.\d+)`, "python3", "--version")
	probe(Node, `^v(\d+)`, "node", "--version")
	probe(Glibc, `^glibc (\d+\.\d+)`, "getconf", "GNU_LIBC_VERSION")
	return labels
}

// Needed returns the labels that a version's settings ask for. The value * accepts any version.
func Needed(settings map[string]string) map[string]string {
	labels := map[string]string{}
	for item := range strings.SplitSeq(settings[Key], ",") {
		if name, version, ok := strings.Cut(strings.TrimSpace(item), "="); ok {
			labels[Prefix+name] = version
		} else if name != "" {
			labels[Prefix+name] = "*"
		}
	}
	return labels
}
