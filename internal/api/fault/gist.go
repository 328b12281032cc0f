package fault

import "strings"

// Gist shortens the text of an error to its first line. If that line ends with a colon, it only
// announces a program's output, so the last line is added.
func Gist(text string) string {
	first, rest, more := strings.Cut(strings.TrimSpace(text), "\n")
	if more && strings.HasSuffix(first, ":") {
		return first + " " + strings.TrimSpace(rest[strings.LastIndexByte(rest, '\n')+1:])
	}
	return first
}
