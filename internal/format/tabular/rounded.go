package tabular

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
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
// If the values overwrite a copy, it also refuses them in a new column, which may hold integers there.
func (c *columnValues) checkRounded(overwrites bool) {
	_, isInteger := integerBits[familyOf(c.typ)]
	mayBeInteger := overwrites && c.typ == "" && !c.isText()
	c.cells = slices.DeleteFunc(c.cells, func(v cell) bool {
		if !v.isRounded() {
			return false
		}
		staysText := !c.takes(v)
		if refused := isInteger || mayBeInteger && staysText; !refused {
			c.rounded = c.rounded || staysText
			return false
		}
		err := fmt.Errorf("%s of column %s lacks digits, as if a spreadsheet had rounded it; export the file again "+
			"with all digits, or declare the type decimal or text under columns", describeValue(v.text(), c.masked), c.name)
		if !c.declared {
			err = &waitError{err}
		}
		v.meaning = &meaning{text: []byte("0"), err: err}
		return true
	})
}
