package sqlsink

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
)

// rung is a type's place on the ladder of those that hold the same kind of values: a higher one holds all values of the lower.
type rung struct {
	kind   string
	height int
	// sized: a column of this type holds more the larger its argument is; 0 is the largest.
	sized bool
}

// wider returns the type that a column must get to hold what another type holds as well; false: it does already, or is of another kind, so that whoever
// made it had a reason.
func wider(d *traits, have, want string) (string, bool) {
	h, w := tables.ParseType(have), tables.ParseType(want)
	if h.Base == w.Base && (h.Base == "enum" || h.Base == "set") {
		// Members are added behind those that are there: values are kept as their numbers.
		all := slices.Clone(h.Members)
		for _, m := range w.Members {
			if !slices.Contains(all, m) {
				all = append(all, m)
			}
		}
		grown := len(all) > len(h.Members) && !strings.Contains(strings.Join(all, ""), `\`) // whose meaning depends on the mode
		for i, m := range all {
			all[i] = "'" + strings.ReplaceAll(m, "'", "''") + "'"
		}
		return h.Base + "(" + strings.Join(all, ",") + ")", grown
	}
	if h.Base == "date" && w.Base != "date" && timesOf(w.Base) == moments {
		if d.wideDate != "" {
			return d.wideDate + w.Args(), true
		}
		return want, true
	}
	hr, hok := d.ladder[h.Base]
	wr, wok := d.ladder[w.Base]
	if !hok || !wok {
		return "", false
	}
	if hr.kind != wr.kind {
		return acrossKinds(d, h, w, hr, wr)
	}
	switch hd, wd := isDecimal(h), isDecimal(w); {
	case hd != wd && hr.kind == "whole":
		return decimalOfBoth(h, w, want)
	case hd && wd:
		if h.N == 0 || w.N == 0 && h.Base == "numeric" {
			return w.Base, h.N != 0
		}
		whole, scale := max(h.N-h.S, w.N-w.S), max(h.S, w.S)
		t := tables.Type{Base: w.Base, N: whole + scale, S: scale}
		return t.Base + t.Args(), whole > h.N-h.S || scale > h.S
	case hr.kind == "whole" && h.Unsigned != w.Unsigned:
		return wholeOfBoth(d, h, w, hr, wr)
	case slices.Contains([]string{"datetime", "timestamp", "instant", "time"}, hr.kind):
		return want, fraction(d, want) > fraction(d, have)
	case hr.sized && wr.sized && hr.kind != "bit" && h.N != 0 && w.N != 0: // char and varchar, binary and varbinary
		if wr.height < hr.height {
			w.Base = h.Base
		}
		w.N = max(h.N, w.N)
		return w.Base + w.Args(), wr.height > hr.height || w.N > h.N
	case wr.height > hr.height:
		if big, ok := roomier[w.Base]; ok && hr.sized && 4*h.N > 255 { // bytes of a character, at the most
			return big, true
		}
		return want, true
	case wr.height == hr.height && hr.sized:
		return want, h.N != 0 && (w.N > h.N || w.N == 0 && hr.kind == "text")
	}
	return "", false
}

// acrossKinds widens integers for numbers with a fraction, and floats for decimals that have more digits than these.
// Decimals were given their digits on purpose, and stay.
func acrossKinds(d *traits, h, w tables.Type, hr, wr rung) (string, bool) {
	switch {
	case hr.kind == "whole" && wr.kind == "float" && !isDecimal(h):
		if digits[h.Base] <= digits["int"] {
			return d.double, true // which holds all of them
		}
		return d.anyNumber, true
	case hr.kind == "float" && isDecimal(w) && tables.ParseType(d.anyNumber).N == 0: // a limited one lacks some doubles
		return d.anyNumber, w.N == 0 || w.N > 15
	}
	return "", false
}

// mayStay reports whether the sink can continue with a column that it has failed to widen. Most of the source's values
// may fit, and the sink checks each.
func mayStay(have, wide string) bool {
	h, w := tables.ParseType(have), tables.ParseType(wide)
	return timesOf(h.Base) != noTimes || isDecimal(h) && isDecimal(w)
}

// precisionOf says how exactly a column stores its values.
func precisionOf(d *traits, c *column) tables.Precision {
	switch {
	case c.typ.Base == "date":
		return tables.Precision{Form: tables.Day}
	case c.typ.Base == "year":
		return tables.Precision{Form: tables.Year}
	case (c.typ.Base == "varchar" || c.typ.Base == "character varying") && c.typ.N > 0:
		return tables.Precision{Form: tables.Varchar, Digits: c.typ.N}
	case c.times == moments:
		return tables.Precision{Form: tables.Moment, Digits: fraction(d, c.text)}
	case c.times == clocks:
		return tables.Precision{Form: tables.Clock, Digits: fraction(d, c.text)}
	case c.typ.Base == "real" || c.typ.Base == "float":
		return tables.Precision{Form: tables.Float32}
	case c.kind == "float":
		return tables.Precision{Form: tables.Float64}
	case c.typ.Base == "numeric" && c.typ.N == 0:
		return tables.Precision{Form: tables.Decimal, Digits: -1}
	case c.kind == "whole" && c.text != "tinyint(1)": // which also takes true and false
		return tables.Precision{Form: tables.Decimal, Digits: max(c.typ.S, 0)}
	}
	return tables.Precision{}
}

// roomier is what takes the place of types of 255 bytes.
var roomier = map[string]string{"tinytext": "text", "tinyblob": "blob"}

func isDecimal(t tables.Type) bool { return t.Base == "numeric" || t.Base == "decimal" }

// fraction is how many digits of a second a type has.
func fraction(d *traits, text string) int {
	if t := tables.ParseType(text); t.N > 0 || strings.Contains(text, "(") {
		return t.N
	}
	return d.fraction
}

// digits of the largest integers.
var digits = map[string]int{"tinyint": 3, "smallint": 5, "mediumint": 8, "int": 10, "integer": 10, "bigint": 19}

// decimalOfBoth is the decimal that holds an integer and a decimal.
func decimalOfBoth(h, w tables.Type, want string) (string, bool) {
	dec, whole := w, h
	if isDecimal(h) {
		dec, whole = h, w
	}
	if dec.N == 0 { // any number
		return want, isDecimal(w)
	}
	need := digits[whole.Base]
	if whole.Unsigned && whole.Base == "bigint" {
		need++
	}
	t := tables.Type{Base: dec.Base, N: max(dec.N-dec.S, need) + dec.S, S: dec.S}
	if isDecimal(w) && t.N == w.N {
		return want, true
	}
	return t.Base + t.Args(), isDecimal(w) || t.N > h.N
}

// wholeOfBoth is MySQL's integer that holds a signed and an unsigned one.
func wholeOfBoth(d *traits, h, w tables.Type, hr, wr rung) (string, bool) {
	if w.Unsigned && hr.height > wr.height {
		return "", false
	}
	need := max(hr.height, wr.height)
	if h.Unsigned && hr.height >= wr.height || w.Unsigned && wr.height >= hr.height {
		need++
	}
	for base, r := range d.ladder {
		if r.kind == "whole" && r.height == need && base != "decimal" {
			return base, true
		}
	}
	return "decimal(20)", true
}
