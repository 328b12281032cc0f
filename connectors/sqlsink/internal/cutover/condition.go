package cutover

import (
	"regexp"
	"strings"
)

// conditionTokenSQL matches the first token of a condition, as MySQL prints it, if PostgreSQL has
// the token too. The groups are a column, a text, a comparison of order, and any other token.
var conditionTokenSQL = regexp.MustCompile(`^ *(?:(` + mysqlIdentifier + `)|(?:_\w+)?('(?:[^'\\]|'')*')|` +
	`([<>]=? |between\b)|(<>|[=(),]|-?\d+(?:\.\d+)?\b|(?:and|or|not|in|is|null)\b))`)

// translateCheck returns a check of MySQL for PostgreSQL, or "" if it has no certain translation.
// It knows the comparisons and lists that frameworks declare for enums, booleans and signs.
func (c Databases) translateCheck(t *cutoverTable, check string) string {
	rest, tokens := strings.TrimPrefix(check, "CHECK "), []string{"CHECK"}
	var hasText, hasOrder bool
	for rest != "" {
		m := conditionTokenSQL.FindStringSubmatch(rest)
		if m == nil {
			return ""
		}
		token := m[2] + strings.TrimSpace(m[3]) + m[4]
		if name := unquoteIdentifier(m[1]); m[1] != "" {
			from, to := t.source.find(name), t.target.find(name)
			if from == nil || to == nil {
				return ""
			}
			if token = c.Target.identifier(to.name); to.declared == "boolean" {
				token += "::integer"
			}
			hasText = hasText || from.collation != ""
		}
		hasOrder = hasOrder || m[3] != ""
		rest, tokens = rest[len(m[0]):], append(tokens, token)
	}
	if hasText && hasOrder { // the servers sort texts differently
		return ""
	}
	return strings.Join(tokens, " ")
}
