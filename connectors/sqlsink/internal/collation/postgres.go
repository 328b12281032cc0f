package collation

import (
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// Rules say how a column of PostgreSQL compares text. The zero value is the database's default.
type Rules struct {
	IsCitext bool `json:"citext,omitempty"`
	// Collation has the form of record.Column.Collation.
	Collation string `json:"collation,omitempty"`
}

// RulesOf returns the rules of a column with a type and a record.Column.Collation. databaseDefault is
// the collation that the target's columns have without a COLLATE clause.
func RulesOf(typ, collation, databaseDefault string) Rules {
	if LocaleKey(collation) == LocaleKey(databaseDefault) {
		collation = ""
	}
	return Rules{IsCitext: typ == "citext" || strings.HasSuffix(typ, ".citext"), Collation: collation}
}

// HasRules reports whether a column of a PostgreSQL source may need other rules than the default.
func HasRules(c *record.Column) bool { return RulesOf(c.Type, c.Collation, "") != Rules{} }

// LocaleKey returns the same text for the spellings of a locale, such as en_US.UTF-8 and en_US.utf8.
func LocaleKey(name string) string {
	return strings.ReplaceAll(strings.ToLower(name), "utf-8", "utf8")
}

// Folds reports whether texts with different bytes can be equal.
func (r Rules) Folds() bool {
	return r.IsCitext || strings.HasPrefix(r.Collation, "nondeterministic:")
}

func (r Rules) equal(other Rules) bool {
	return r.IsCitext == other.IsCitext && LocaleKey(r.Collation) == LocaleKey(other.Collation)
}

// Action is the decision for one column of a copy.
type Action int

const (
	// Leave is for a column whose rules a user has chosen.
	Leave Action = iota
	// Keep is for a column that has its source's rules.
	Keep
	// Change is for a column that needs its source's rules.
	Change
)

// Decide chooses the action for a column. want are its source's rules, and have its present ones.
// given are the rules that the sink has set earlier, which the server may print in another spelling.
func Decide(want, have, given Rules) Action {
	switch {
	case have.equal(want):
		return Keep
	case have == Rules{}:
		return Change
	case given == Rules{}:
		return Leave
	case given == want:
		return Keep
	}
	return Change
}

// ICULocale returns the locale with which any server can create the collation, or "". Other
// collations need a locale of the operating system, or tailored rules.
func (r Rules) ICULocale() string {
	kind, locale, _ := strings.Cut(r.Collation, ":")
	hasOptions := strings.Contains(locale, "-u-") || strings.Contains(locale, "@col")
	if strings.Contains(locale, " rules ") || kind != "nondeterministic" && !hasOptions {
		return ""
	}
	return locale
}
