package config

import (
	"regexp"
	"strings"
)

var (
	commandWord  = regexp.MustCompile(`(?:"(?:[^"\\]|\\.)*"|'[^']*'|\S)+`)
	secretOption = regexp.MustCompile(`(?i)pass|pwd|secret|token|credential|key$|auth$`)
)

// optionSecretMin is the length from which an option's value is hidden everywhere. Shorter ones would garble logs.
const optionSecretMin = 4

// secretCommand reports whether a key's value is a command line that may contain a secret.
func secretCommand(key, value string) bool {
	return strings.HasSuffix(key, "function.command") && !plainCommand(value)
}

// learnCommand adds the values of options such as --token, and URLs with a login. A program may print its arguments.
func learnCommand(found map[string]string, line string) {
	previous := ""
	for _, word := range commandWord.FindAllString(line, -1) {
		name, value, _ := strings.Cut(word, "=")
		if strings.HasPrefix(previous, "-") && !strings.Contains(previous, "=") && !strings.HasPrefix(word, "-") &&
			secretOption.MatchString(previous) {
			name, value = previous, word
		}
		previous, word, value = word, strings.Trim(word, `"'`), strings.Trim(value, `"'`)
		switch {
		case reference.MatchString(word): // the reference stands for its value
		case withoutLogin(word) != word:
			found[word] = withoutLogin(word)
		case secretOption.MatchString(name) && len(value) >= optionSecretMin:
			found[value] = hidden
		}
	}
}

// ShownCommand returns a command line for messages. It hides the arguments unless there is only a script.
func ShownCommand(words []string) string {
	if line := strings.Join(words, " "); plainCommand(line) {
		return withoutLogin(line)
	}
	return words[0] + " " + hidden
}
