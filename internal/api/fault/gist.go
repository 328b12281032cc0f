package fault

import (
	"regexp"
	"slices"
	"strings"
)

// Gist shortens the text of an error to its first line. If that line ends with a colon, it only
// announces a program's output, so the line of the output with the likely cause is added.
func Gist(text string) string {
	first, output, more := strings.Cut(strings.TrimSpace(text), "\n")
	if more && strings.HasSuffix(first, ":") {
		return first + " " + causeIn(output)
	}
	return first
}

var (
	// crashLine matches the message of a Go panic, or of an exception in Java, Node.js or Python.
	crashLine = regexp.MustCompile(
		`^(panic: |fatal error: |Exception in thread |Caused by: |[\w.]*(Error|Exception)( \[\w+\])?: )`)
	// rustPanic matches the line before the message of a Rust panic.
	rustPanic = regexp.MustCompile(`^thread .* panicked at .*:$`)
)

// causeIn returns the last message of a crash in a program's output, or else the last line. Most runtimes
// print a stack trace after that message.
func causeIn(output string) string {
	lines := strings.Split(output, "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	for i, line := range slices.Backward(lines) {
		if crashLine.MatchString(line) || i > 0 && rustPanic.MatchString(lines[i-1]) {
			return line
		}
	}
	return lines[len(lines)-1]
}
