// Package shell writes commands that users can paste into a POSIX shell.
package shell

import (
	"regexp"
	"slices"
	"strings"
)

var plain = regexp.MustCompile(`^[\w.,:/@+-][\w.,:/@+=-]*$`)

// Word quotes text, if necessary, so that a shell reads it as one word.
func Word(text string) string {
	if plain.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// Command appends quoted operands to a command. No operand is read as a flag.
func Command(command string, operands ...string) string {
	if slices.ContainsFunc(operands, func(o string) bool { return strings.HasPrefix(o, "-") }) {
		command += " --"
	}
	words := []string{command}
	for _, o := range operands {
		words = append(words, Word(o))
	}
	return strings.Join(words, " ")
}
