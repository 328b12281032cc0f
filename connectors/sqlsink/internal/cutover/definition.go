package cutover

import (
	"regexp"
	"strings"
)

// One definition has many texts: they depend on the server's version, and on how often a server has
// parsed and printed it. The functions in this file only find the parts in which two texts differ.
// A server then decides whether these parts mean the same.

const (
	pgQuoted    = `\bE'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"`
	mysqlQuoted = `'(?:[^'\\]|\\.)*'|` + "`[^`]*`"
)

var (
	pgQuotedSQL    = regexp.MustCompile(`(?s)` + pgQuoted)
	mysqlQuotedSQL = regexp.MustCompile(`(?s)` + mysqlQuoted)
	// expressionSQL matches a default or a pair of brackets in an outline.
	expressionSQL = regexp.MustCompile(`(?s)\bDEFAULT (.+?)(?: CONSTRAINT | NOT NULL| COLLATE |,\n|\n\t|;|$)|(\(_*\))`)
)

// outline returns a text of the same length, with underscores for the content of quotes and
// brackets. So a pattern finds only the text's own keywords.
func outline(text string, quoted *regexp.Regexp) string {
	out := []byte(quoted.ReplaceAllStringFunc(text, func(q string) string { return strings.Repeat("_", len(q)) }))
	depth := 0
	for i, c := range out {
		if c == ')' && depth > 0 {
			depth--
		}
		if depth > 0 {
			out[i] = '_'
		}
		if c == '(' {
			depth++
		}
	}
	return string(out)
}

// findPart returns the first group of a pattern's match in a text's outline, and the text around it.
func findPart(text string, quoted, pattern *regexp.Regexp) (before, part, after string) {
	m := pattern.FindStringSubmatchIndex(outline(text, quoted))
	if m == nil {
		return text, "", ""
	}
	return text[:m[2]], text[m[2]:m[3]], text[m[3]:]
}

// splitExpressions cuts a text into pieces. Each second piece may be an expression.
func splitExpressions(text string, quoted *regexp.Regexp) (pieces []string) {
	at := 0
	for _, m := range expressionSQL.FindAllStringSubmatchIndex(outline(text, quoted), -1) {
		from, to := max(m[2], m[4]), max(m[3], m[5])
		pieces, at = append(pieces, text[at:from], text[from:to]), to
	}
	return append(pieces, text[at:])
}

// verdict is a server's answer to the question whether two texts mean the same.
type verdict int

const (
	unreadable verdict = iota
	different
	equivalent
)

// sameExceptExpressions reports whether two texts differ only in expressions that judge finds
// equivalent. It looks into the brackets that hold no expression, such as a list of columns.
func sameExceptExpressions(a, b string, quoted *regexp.Regexp, judge func(a, b string) verdict) bool {
	left, right := splitExpressions(a, quoted), splitExpressions(b, quoted)
	if len(left) != len(right) {
		return false
	}
	isBracketed := func(text string) bool { return text[0] == '(' && text[len(text)-1] == ')' }
	for i, a := range left {
		b := right[i]
		if a == b {
			continue
		}
		if i%2 == 0 {
			return false
		}
		switch v := judge(a, b); {
		case v == equivalent:
		case v == different, !isBracketed(a), !isBracketed(b):
			return false
		case !sameExceptExpressions(a[1:len(a)-1], b[1:len(b)-1], quoted, judge):
			return false
		}
	}
	return true
}

// comparePrints judges two texts by a server's prints of them. An empty print is a refusal.
func comparePrints(a, b string, reprint func(string) string) verdict {
	if a = reprint(a); a == "" {
		return unreadable
	}
	switch reprint(b) {
	case "":
		return unreadable
	case a:
		return equivalent
	}
	return different
}

var notNullNameSQL = regexp.MustCompile(`(?s)` + pgQuoted + `| CONSTRAINT ` + pgIdentifier + ` NOT NULL\b`)

// withoutNotNullNames removes the names that NOT NULL constraints have from PostgreSQL 18 on.
func withoutNotNullNames(create string) string {
	return notNullNameSQL.ReplaceAllStringFunc(create, func(part string) string {
		if part[0] == ' ' {
			return " NOT NULL"
		}
		return part
	})
}

// mysqlSpellingSQL matches a quoted text, or a word that depends on the server's version or on the
// client's character set.
var mysqlSpellingSQL = regexp.MustCompile(`(?s)` + mysqlQuoted + `|\b_utf8(?:mb[34])?\b|\butf8mb3|` +
	` CHARACTER SET \w+ COLLATE |\b(?:(?:tiny|small|medium|big)?int|year)\(\d+\)(?: unsigned zerofill)?`)

// respellMySQL returns a declaration with one spelling for those words.
func respellMySQL(declaration string) string {
	return mysqlSpellingSQL.ReplaceAllStringFunc(declaration, func(part string) string {
		switch {
		case part[0] == '\'', part[0] == '`', part == "tinyint(1)", strings.HasSuffix(part, "zerofill"):
			return part
		case part[0] == '_':
			return ""
		case part[0] == ' ':
			return " COLLATE "
		case part == "utf8mb3":
			return "utf8"
		}
		name, _, _ := strings.Cut(part, "(")
		return name
	})
}

// mysqlPathSQL matches a literal, or a qualified name with the keyword or bracket that makes it the
// name of a table or function.
var mysqlPathSQL = regexp.MustCompile(`(?s)'(?:[^'\\]|\\.)*'|((?:from|join) \(*)?(` + mysqlIdentifier + `)(\.` +
	mysqlIdentifier + `)?(\.` + mysqlIdentifier + `|\()?`)

// renameDatabase replaces a quoted database in a query that MySQL has printed. If a table or alias
// has the same name, its columns keep their qualifier.
func renameDatabase(query, from, to string) string {
	hasNamesake := strings.Count(query, from) > strings.Count(query, from+".")
	return mysqlPathSQL.ReplaceAllStringFunc(query, func(part string) string {
		m := mysqlPathSQL.FindStringSubmatch(part)
		isColumn := hasNamesake && m[1] == "" && m[4] == ""
		if m[2] != from || m[3] == "" || isColumn {
			return part
		}
		return m[1] + to + m[3] + m[4]
	})
}
