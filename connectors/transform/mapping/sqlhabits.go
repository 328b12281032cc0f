package mapping

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// sqlHabits has the advice for each word or operator of SQL that CEL lacks.
var sqlHabits = map[string]string{
	"=":           "write == instead of =",
	"<>":          "write != instead of <>",
	"AND":         "write && instead of AND",
	"OR":          "write || instead of OR",
	"NOT":         "write !(…) instead of NOT",
	"IS NULL":     "write == null instead of IS NULL",
	"IS NOT NULL": "write != null instead of IS NOT NULL",
	"IN":          "write x in [a, b] instead of x IN (a, b)",
	"NOT IN":      "write !(x in [a, b]) instead of x NOT IN (a, b)",
	"LIKE":        "write x.startsWith(…), x.endsWith(…), x.contains(…) or x.matches(…) instead of LIKE",
	"ILIKE":       "write x.matches('(?i)…') instead of ILIKE",
	"BETWEEN":     "write x >= a && x <= b instead of BETWEEN",
	"CASE WHEN":   "write condition ? a : b instead of CASE WHEN",
	"NULL":        "write null in lower case",
	"TRUE":        "write true in lower case",
	"FALSE":       "write false in lower case",
}

// habitTokens matches strings, comments and members as a whole, so that their words are no habits.
var habitTokens = regexp.MustCompile(`(?is)""".*?"""|'{3}.*?'{3}|"(\\.|[^"\\])*"?|'(\\.|[^'\\])*'?|//[^\n]*|` +
	`(is\s+(not\s+)?null|not\s+in|case\s+when)\b|[.?]*\w+|[<>=!]+`)

// sqlList matches the beginning of a list in parentheses.
var sqlList = regexp.MustCompile(`^\s*\([^()\[\]]*,`)

// sqlHabitIssues returns advice on the SQL in an expression that has issues. It returns these
// issues if SQL has not caused them.
func sqlHabitIssues(text string, issues *cel.Issues) *cel.Issues {
	source, parses := common.NewTextSource(text), exprcolumns.Parse(text) != nil
	found, seen := common.NewErrors(source), map[string]bool{}
	for _, span := range habitTokens.FindAllStringIndex(text, -1) {
		token, rest := text[span[0]:span[1]], text[span[1]:]
		habit := strings.ToUpper(strings.Join(strings.Fields(token), " "))
		isCEL := slices.Contains([]string{"null", "true", "false"}, token) || token == "in" && !sqlList.MatchString(rest)
		if sqlHabits[habit] == "" || isCEL || seen[habit] {
			continue
		}
		at, _ := source.OffsetLocation(int32(utf8.RuneCountInString(text[:span[0]])))
		column := at.Column()
		if strings.HasPrefix(strings.TrimLeft(rest, " "), "(") { // the error of a call is at its parenthesis
			column += len(token) + strings.IndexByte(rest, '(')
		}
		isAtToken := func(e *common.Error) bool {
			return e.Location.Line() == at.Line() && e.Location.Column() == column
		}
		if !parses || slices.ContainsFunc(issues.Errors(), isAtToken) {
			seen[habit] = true
			found.ReportErrorString(at, sqlHabits[habit])
		}
	}
	if len(seen) == 0 {
		return issues
	}
	return cel.NewIssues(found)
}
