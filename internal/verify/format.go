package verify

import (
	"cmp"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// Format says how the source's messages change values on their way to the copy. The zero value
// changes none.
type Format struct {
	// ReplacesZeroDates means that the messages have Substitute for MySQL's dates that do not exist.
	ReplacesZeroDates bool
	// ReplacesInvalidText means that the user lets the source replace bytes that are no text.
	ReplacesInvalidText bool
	// Columns are the source table's, with their defaults. They may be unknown.
	Columns []record.Column
	// Untyped means that a sink creates a column only when a row has a value for it.
	Untyped bool
	// Changes reports whether a column's values change in another way. The report names such a
	// column as a gap. Optional.
	Changes func(*record.Column) bool
}

func (f Format) changes(a *column) bool { return f.Changes != nil && f.Changes(&a.Column) }

const epochDay, midnight = "1970-01-01", " 00:00:00"

// Substitute returns the date or time that Debezium's envelope writes for a zero date in a column.
// It is empty for NULL.
func Substitute(c *record.Column) string {
	switch {
	case c.Nullable:
		return ""
	case c.HasDefault && c.Default != record.DefaultNow && !IsZeroDate([]byte(c.Default)):
		return c.Default
	case c.Family == record.FamilyDate:
		return epochDay
	}
	return epochDay + midnight
}

// isInvalidDay reports whether a date of MySQL has a day that its month lacks.
func isInvalidDay(day string) bool {
	_, err := time.Parse(time.DateOnly, day)
	return err != nil && len(day) == len(time.DateOnly)
}

// IsZeroDate reports whether a text starts with a day that does not exist, such as 2024-05-00.
func IsZeroDate(text []byte) bool {
	return len(text) >= len(epochDay) && text[len("1970")] == '-' && isInvalidDay(string(text[:len(epochDay)]))
}

// substitute returns Substitute in the form that a pair reads. ok is false if the format keeps the
// column's values. A column that a step has made counts as NOT NULL without a default.
func (f Format) substitute(a *column, p pair) (text string, ok bool) {
	if !f.ReplacesZeroDates || !a.is(moments...) {
		return "", false
	}
	declared := record.Column{Family: a.Family}
	for _, c := range f.Columns {
		if c.Name == a.Name {
			declared = c
		}
	}
	text = string(trimFraction([]byte(Substitute(&declared))))
	if p.dated && len(text) == len(epochDay) {
		text += midnight
	}
	return text, true
}

// inValue makes the pair of a non-key column expect the format's changes. The copy may also have
// the source's own value, because adopted rows and the defaults of added columns pass no format.
func (f Format) inValue(a *column, p pair) pair {
	substitute, ok := f.substitute(a, p)
	if !ok {
		return p
	}
	// A sink may store the epoch as a zero date, and that as NULL. So these three count as one value.
	var common []byte
	if cmp.Or(strings.TrimSuffix(substitute, midnight), epochDay) != epochDay {
		common, p.nullDates = []byte(substitute), false
	}
	replace := func(text []byte) []byte {
		if IsZeroDate(text) || substitute != "" && string(text) == substitute {
			return common
		}
		return text
	}
	if next := p.replace[0]; next != nil { // the sink never sees the dates that the format has replaced
		p.replace[0] = func(text []byte) ([]byte, bool) {
			if IsZeroDate(text) {
				return text, false
			}
			return next(text)
		}
	}
	p.fold = [2]func([]byte) []byte{chain(replace, p.fold[0]), chain(p.fold[1], replace)}
	return p
}

// inKey is inValue for a column of the key.
func (f Format) inKey(a *column, p pair) pair {
	substitute, _ := f.substitute(a, p)
	if substitute == "" {
		return p
	}
	p.nullDates, p.zeroKey = false, substitute
	p.fold[0] = chain(func(text []byte) []byte {
		if strings.Trim(string(text), "0-:. ") == "" { // no index finds the other zero dates
			return []byte(substitute)
		}
		return text
	}, p.fold[0])
	return p
}

// chain returns a fold that applies several in turn. Each may be nil.
func chain(folds ...func([]byte) []byte) func([]byte) []byte {
	return func(text []byte) []byte {
		for _, fold := range folds {
			if fold != nil && text != nil {
				text = fold(text)
			}
		}
		return text
	}
}
