package tabular

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/format/notation"
)

// roundedExponentMin is the exponent from which spreadsheets save an integer as 1.23457E+11.
const roundedExponentMin = 11

// isRounded reports whether a value is a long integer whose last digits a spreadsheet has dropped.
func (v cell) isRounded() bool {
	if !v.form.Scientific || v.json != nil {
		return false
	}
	mantissa, power, _ := bytes.Cut(bytes.Trim(v.datum.B, " -"), []byte("E+"))
	exponent, err := strconv.Atoi(string(power))
	return err == nil && exponent >= roundedExponentMin && len(mantissa)-len("1.") < exponent
}

// checkRounded refuses the rounded values in a column of integers, and notes those that stay text.
func (c *columnValues) checkRounded() {
	_, isInteger := integerBits[familyOf(c.typ)]
	c.cells = slices.DeleteFunc(c.cells, func(v cell) bool {
		if !v.isRounded() {
			return false
		}
		if !isInteger {
			c.rounded = c.rounded || !c.takes(v)
			return false
		}
		v.meaning = c.roundedRefusal(v.value)
		return true
	})
}

// mayOverwriteDigits reports whether a rounded value may replace an exact one, which an earlier
// connector has written as an integer.
func (d *delivery) mayOverwriteDigits(c *columnValues, v *value) bool {
	if !d.overwrites || c.declared || v.column != nil || v.numericCell {
		return false
	}
	return bytes.Contains(v.datum.B, []byte("E+")) && cell{v, notation.Examine(v.datum.B, c.given)}.isRounded()
}

// roundedRefusal returns the meaning of a rounded value that the column must not take.
func (c *columnValues) roundedRefusal(v *value) *meaning {
	err := fmt.Errorf("%s of column %s lacks digits, as if a spreadsheet had rounded it; export the file again "+
		"with all digits, or declare the type decimal or text under columns", describeValue(v.text(), c.masked), c.name)
	if !c.declared {
		err = &waitError{err}
	}
	return &meaning{text: []byte("0"), err: err, damaged: true}
}
