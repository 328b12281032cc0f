package value

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Collation compares texts as a column of the source does. A nil Collation compares bytes.
type Collation struct {
	name string
	// levels has the weights of the characters, first those that tell letters apart. Without levels,
	// equal texts have equal bytes.
	levels []*weightTable
	// padsBlanks means that a shorter text compares as if blanks followed it.
	padsBlanks bool
	// lowersCase marks PostgreSQL's citext.
	lowersCase bool
	// isUnknown means that Millrace lacks the rules, and hasUnknownOrder that it has only equality.
	isUnknown, hasUnknownOrder bool
}

// mixedCollation is that of a text which is made of columns with different collations.
var mixedCollation = &Collation{name: "of a text from several collations", isUnknown: true}

// collations has one Collation for each name, so that pointers compare.
var collations sync.Map

func cachedCollation(key string, create func() *Collation) *Collation {
	cached, ok := collations.Load(key)
	if !ok {
		cached, _ = collations.LoadOrStore(key, create())
	}
	c, _ := cached.(*Collation)
	return c
}

// CollationNamed returns the rules for a record.Column.Collation.
func CollationNamed(name string) *Collation {
	if name == "" {
		return nil
	}
	return cachedCollation(name, func() *Collation {
		if provider, locale, isPostgres := strings.Cut(name, ":"); isPostgres {
			return postgresCollation(name, provider, locale)
		}
		return mysqlCollation(name)
	})
}

// caseFolding returns the collation of a citext column.
func caseFolding(name string) *Collation {
	return cachedCollation("citext "+name, func() *Collation {
		return &Collation{name: name, lowersCase: true, hasUnknownOrder: name != ""}
	})
}

// looseRootLocale matches the locales of ICU that only ignore case, or also accents.
var looseRootLocale = regexp.MustCompile(`(?i)^(?:und|en(?:[-_]US)?)?` +
	`(?:-u-ks-(?:(level1)|level2)|@colStrength=(?:(primary)|secondary))$`)

func postgresCollation(name, provider, locale string) *Collation {
	// The order depends on the server's C library or ICU, and changes with their versions.
	c := &Collation{name: name, hasUnknownOrder: true}
	if provider == "nondeterministic" {
		m := looseRootLocale.FindStringSubmatch(locale)
		switch {
		case m == nil:
			c.isUnknown = true
		case m[1]+m[2] != "":
			c.levels = weightTables("uca1400-1")
		default:
			c.levels = weightTables("uca1400-1", "uca1400-2")
		}
	}
	return c
}

// unicodeLevels has the tables for the rules of MySQL's collations of Unicode.
var unicodeLevels = map[string][]string{
	"bin": nil, "0900_bin": nil, "general_ci": {"general"}, "unicode_ci": {"uca400"}, "unicode_520_ci": {"uca520"},
	"0900_ai_ci": {"uca900-1"}, "0900_as_ci": {"uca900-1", "uca900-2"},
	"0900_as_cs":    {"uca900-1", "uca900-2", "uca900-3"},
	"uca1400_ai_ci": {"uca1400-1"}, "uca1400_as_ci": {"uca1400-1", "uca1400-2"},
	"uca1400_as_cs": {"uca1400-1", "uca1400-2", "uca1400-3"},
}

func mysqlCollation(name string) *Collation {
	padded := strings.Replace(name, "_nopad", "", 1)
	charset, rules, _ := strings.Cut(padded, "_")
	c := &Collation{name: name, padsBlanks: padded == name && !strings.Contains(name, "_0900_")}
	levels, isKnown := unicodeLevels[rules]
	switch isUnicode := strings.HasPrefix(charset, "utf") || charset == "ucs2" || charset == "ascii"; {
	case name == "binary":
		return nil
	case isUnicode && isKnown:
		c.levels = weightTables(levels...)
	case hasWeightTable(padded):
		c.levels = weightTables(padded)
	case rules == "bin": // its order is that of another character set
		c.hasUnknownOrder = true
	default:
		c.isUnknown = true
	}
	return c
}

// Name returns the record.Column.Collation.
func (c *Collation) Name() string {
	if c == nil {
		return ""
	}
	return c.name
}

// Folds reports whether texts with different bytes can be equal.
func (c *Collation) Folds() bool {
	return c != nil && (len(c.levels) > 0 || c.padsBlanks || c.lowersCase || c.isUnknown)
}

// IgnoresCase reports whether the source's patterns ignore letter case.
func (c *Collation) IgnoresCase() bool {
	return c != nil && (c.lowersCase || strings.HasSuffix(c.name, "_ci"))
}

// LowersCase reports whether the collation stands for PostgreSQL's citext.
func (c *Collation) LowersCase() bool { return c != nil && c.lowersCase }

// commonCollation returns the collation that the source uses for two columns.
func commonCollation(a, b *Collation) (*Collation, error) {
	if a == nil || b == nil || a == b {
		return cmp.Or(a, b), nil
	}
	// MySQL prefers the larger character set, and within one set the binary collation.
	rank := func(c *Collation) (rank int) {
		charset, rules, _ := strings.Cut(c.name, "_")
		rank = 2 * (1 + slices.Index([]string{"utf8", "utf8mb3", "utf8mb4"}, charset))
		if rules == "bin" {
			rank++
		}
		return rank
	}
	switch {
	case a == mixedCollation || b == mixedCollation:
	case a.lowersCase != b.lowersCase && a.name == b.name: // citext beside text is text
		return CollationNamed(a.name), nil
	case rank(a) > rank(b):
		return a, nil
	case rank(b) > rank(a):
		return b, nil
	case !a.Folds() && !b.Folds(): // only the order depends on the choice, and that is unknown in both
		return a, nil
	}
	return nil, fmt.Errorf("the source does not compare the collations %s and %s; %s", a.name, b.name, bytesAdvice)
}

const bytesAdvice = "compare bytes(a) with bytes(b), or bytes(a.lowerAscii()) to ignore case"

func (c *Collation) unknownError() error {
	return fmt.Errorf("the rules of the collation %s are unknown; %s", c.name, bytesAdvice)
}

func (c *Collation) equal(a, b string) (bool, error) {
	switch {
	case c != nil && c.isUnknown:
		return false, c.unknownError()
	case a == b || !c.Folds():
		return a == b, nil
	}
	return c.order(a, b) == 0, nil
}

func (c *Collation) compare(a, b string) (int, error) {
	switch {
	case c == nil:
		return strings.Compare(a, b), nil
	case c.isUnknown:
		return 0, c.unknownError()
	case c.hasUnknownOrder:
		return 0, fmt.Errorf("the order of the collation %s depends on the source's server; %s", c.name, bytesAdvice)
	}
	return c.order(a, b), nil
}

// shortText is the number of weights that need no allocation.
const shortText = 64

func (c *Collation) order(a, b string) int {
	if c.lowersCase {
		return strings.Compare(strings.ToLower(a), strings.ToLower(b))
	}
	if len(c.levels) == 0 {
		return comparePadded([]byte(a), []byte(b), ' ', c.padsBlanks)
	}
	var memoryA, memoryB [shortText]uint16
	for _, level := range c.levels {
		x, y := level.appendWeights(memoryA[:0], a), level.appendWeights(memoryB[:0], b)
		if order := comparePadded(x, y, level.blank(), c.padsBlanks); order != 0 {
			return order
		}
	}
	return 0
}

// comparePadded compares two lists. With pads, it fills the shorter one with blanks.
func comparePadded[T byte | uint16](a, b []T, blank T, pads bool) int {
	n := min(len(a), len(b))
	if order := slices.Compare(a[:n], b[:n]); order != 0 || !pads {
		return cmp.Or(order, cmp.Compare(len(a), len(b)))
	}
	for _, w := range a[n:] {
		if w != blank {
			return cmp.Compare(w, blank)
		}
	}
	for _, w := range b[n:] {
		if w != blank {
			return cmp.Compare(blank, w)
		}
	}
	return 0
}

// key returns bytes that equal texts share.
func (c *Collation) key(text string) (string, error) {
	switch {
	case !c.Folds():
		return text, nil
	case c.isUnknown:
		return "", c.unknownError()
	case c.lowersCase:
		return strings.ToLower(text), nil
	case len(c.levels) == 0:
		return strings.TrimRight(text, " "), nil
	}
	var memory [shortText]uint16
	key := make([]byte, 0, 2*len(text)+2)
	for _, level := range c.levels {
		weights := level.appendWeights(memory[:0], text)
		for c.padsBlanks && len(weights) > 0 && weights[len(weights)-1] == level.blank() {
			weights = weights[:len(weights)-1]
		}
		for _, w := range append(weights, 0) {
			key = binary.BigEndian.AppendUint16(key, w)
		}
	}
	return string(key), nil
}

// Pattern returns a text in which the parts that SQL's LIKE finds are plain substrings. LIKE compares
// single characters, so ß does not match ss, and trailing blanks count.
func (c *Collation) Pattern(text string) (string, error) {
	switch {
	case c == nil || len(c.levels) == 0 && !c.isUnknown && !c.lowersCase:
		return text, nil
	case c.isUnknown:
		return "", c.unknownError()
	case c.lowersCase:
		return strings.ToLower(text), nil
	}
	// The digits of a character's weights stand between marks, so that only whole characters match.
	var memory [shortText]uint16
	pattern := make([]byte, 0, 6*len(text))
	for _, r := range text {
		pattern = append(pattern, '(')
		for _, level := range c.levels {
			for _, w := range level.appendCharacter(memory[:0], r) {
				pattern = append(pattern, '0'+byte(w>>12), '0'+byte(w>>6&63), '0'+byte(w&63))
			}
			pattern = append(pattern, ',')
		}
	}
	return string(pattern), nil
}
