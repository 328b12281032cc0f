// Package collation chooses the collations of a copy for those of its source, within MySQL and
// MariaDB, or within PostgreSQL.
package collation

import (
	"regexp"
	"strings"
)

// Set has the names of a server's collations.
type Set map[string]bool

// Query returns the rows for SetOf. MariaDB lists its newer collations without a character set.
const Query = "SELECT collation_name, character_set_name FROM information_schema.collation_character_set_applicability"

// SetOf returns the set for the rows of Query.
func SetOf(rows [][]string) Set {
	s := Set{}
	for _, v := range rows {
		name, charset := v[0], v[1]
		if !strings.HasPrefix(name, charset) {
			name = charset + "_" + name
		}
		s[name] = true
	}
	return s
}

// spellings returns the names that servers have for one collation, the given one first.
func spellings(name string) []string {
	switch charset, rules, _ := strings.Cut(name, "_"); {
	case charset == "utf8" || charset == "utf8mb3":
		return []string{name, "utf8mb3_" + rules, "utf8_" + rules}
	case name == "utf8mb4_0900_bin" || name == "utf8mb4_nopad_bin":
		return []string{name, "utf8mb4_0900_bin", "utf8mb4_nopad_bin"}
	}
	return []string{name}
}

// Same reports whether two names stand for one collation.
func Same(a, b string) bool { return a == b || Set{b: true}.Exact(a) != "" }

// IsBytewise reports whether a collation keeps all different texts apart.
func IsBytewise(name string) bool { return Same(name, "utf8mb4_0900_bin") }

// Exact returns the server's name for a collation, or "" if it lacks that.
func (s Set) Exact(name string) string { return s.first(spellings(name)...) }

func (s Set) first(names ...string) string {
	for _, name := range names {
		if s[name] {
			return name
		}
	}
	return ""
}

var sensitivity = regexp.MustCompile(`_(a[is]_c[is])(?:_ks)?$`)

// Nearest returns Exact, or else a collation of utf8mb4 that treats case and accents alike. That
// one may differ in trailing spaces, and in the letters of some languages.
func (s Set) Nearest(name string) string {
	if exact := s.Exact(name); exact != "" {
		return exact
	}
	return s.similar(name)
}

func (s Set) similar(name string) string {
	level := "ai_ci"
	switch m := sensitivity.FindStringSubmatch(name); {
	case m != nil:
		level = m[1]
	case strings.HasSuffix(name, "_bin"):
		return s.first("utf8mb4_bin")
	case !strings.HasSuffix(name, "_ci"):
		level = "as_cs"
	}
	pads := !strings.Contains(name, "_0900_") && !strings.Contains(name, "_nopad_")
	names := []string{"utf8mb4_0900_" + level, "utf8mb4_uca1400_nopad_" + level}
	switch {
	case level == "ai_ci" && pads:
		names = []string{"utf8mb4_unicode_520_ci"}
	case level == "ai_ci":
		names = append(names, "utf8mb4_unicode_520_nopad_ci", "utf8mb4_unicode_520_ci")
	}
	return s.first(append(names, "utf8mb4_bin")...)
}

// ForCopy returns the collation for the copy of a column, or "" if the copy should compare bytes.
// The result belongs to utf8mb4, so that the column takes every value of a step, or of the source
// after a conversion. exact is false if some comparisons differ from the source's.
func (s Set) ForCopy(name string) (own string, exact bool) {
	charset, rules, _ := strings.Cut(name, "_")
	if strings.HasSuffix(name, "bin") { // the server cannot join two binary collations, and keys have one
		return "", strings.HasSuffix(name, "_nopad_bin") || IsBytewise(name)
	}
	if own = s.first("utf8mb4_" + rules); own != "" && (strings.HasPrefix(charset, "utf") || charset == "ascii") {
		return own, true
	}
	if !strings.HasPrefix(charset, "utf") && strings.HasSuffix(name, "_ci") {
		return s.first(own, "utf8mb4_general_ci"), false
	}
	if own = s.similar(name); strings.HasSuffix(own, "_bin") {
		return "", false
	}
	return own, false
}
