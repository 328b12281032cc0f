package mapping

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
)

// splitName matches a column whose name has a hyphen or a space, as in row.E-Mail.
var splitName = regexp.MustCompile(`\b(row|before)\.(\w+[- ]([A-Za-z]\w*)(?:-\w+)*)`)

// bracketHint says how to write such a column, if an error lies at its second word.
func bracketHint(text string, issues *cel.Issues) string {
	operators := []string{"and", "or", "not", "is", "in", "like", "between"}
	for i, line := range strings.Split(text, "\n") {
		for _, m := range splitName.FindAllStringSubmatchIndex(line, -1) {
			row, name, word := line[m[2]:m[3]], line[m[4]:m[5]], line[m[6]:m[7]]
			isAtWord := func(e *cel.Error) bool {
				return e.Location.Line() == i+1 && e.Location.Column() == utf8.RuneCountInString(line[:m[6]])
			}
			if slices.ContainsFunc(issues.Errors(), isAtWord) && !slices.Contains(operators, strings.ToLower(word)) {
				return fmt.Sprintf("; if %s is a column, write %s[%[1]q]", name, row)
			}
		}
	}
	return ""
}
