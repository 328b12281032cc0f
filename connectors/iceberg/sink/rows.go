package sink

import (
	"errors"
	"fmt"

	"github.com/apache/iceberg-go"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// rowConverter converts the rows of a batch to the types of their tables.
type rowConverter struct {
	rounder  *tables.Rounder
	counts   *follow.Counts
	replacer tables.Replacer
	// cells has the values of the batch's rows, and zeroDates counts the replaced ones.
	cells     []record.Datum
	zeroDates int64
}

// reset begins the next batch, which reuses the memory of the rows.
func (rc *rowConverter) reset() { rc.cells, rc.zeroDates = rc.cells[:0], 0 }

// row gives a source's row the form of its table's. With keyOnly the other columns are null.
func (rc *rowConverter) row(p *plan, from record.Row, keyOnly bool) ([]record.Datum, error) {
	width := len(p.columns)
	if cap(rc.cells)-len(rc.cells) < width {
		rc.cells = make([]record.Datum, 0, max(4096, 64*width)) // rows keep the memory of before
	}
	n := len(rc.cells)
	rc.cells = rc.cells[:n+width]
	row := rc.cells[n:len(rc.cells):len(rc.cells)]
	for i := range p.columns {
		to := &p.columns[i]
		if keyOnly && !to.key {
			row[i] = record.Null()
			continue
		}
		if to.from < 0 {
			row[i] = to.missing
			continue
		}
		c, d := &p.src.Columns[to.from], from[to.from]
		if d.Kind == record.KindAbsent {
			return nil, fmt.Errorf("the row lacks column %q, but the iceberg sink needs whole rows (binlog_row_image=FULL; toast.mode=read or REPLICA IDENTITY FULL)", c.Name)
		}
		if rc.replacer.Numbers && !to.key {
			d = rc.fitNumber(c, to.typ, d)
		}
		var err error
		if row[i], err = valueOf(c, to.typ, d); err != nil || to.mayRound {
			err = rc.round(p, to, d, err)
		}
		if err != nil {
			if !errors.Is(err, errDate) || to.key || !rc.replacer.NullsDate(c, d, false) {
				return nil, p.valueError(to, err)
			}
			rc.zeroDates++
			row[i] = record.Null()
		}
		if (to.key || to.required) && row[i].IsNull() {
			return nil, p.nullError(to)
		}
	}
	return row, nil
}

func (rc *rowConverter) fitNumber(c *record.Column, typ iceberg.Type, d record.Datum) record.Datum {
	to, isDecimal := decimalIn(typ)
	if !isDecimal {
		return d
	}
	d, isReplaced := rc.replacer.FitNumber(c, d, to.Precision(), to.Scale())
	if isReplaced {
		rc.counts.Numerics++
	}
	return d
}

// round applies rounding.enabled to a value. err is the result of valueOf.
func (rc *rowConverter) round(p *plan, to *column, d record.Datum, err error) error {
	if err == nil {
		err = precisionOf(to.typ).Check(&p.src.Columns[to.from], d)
	} else if !errors.Is(err, errTimeOfDay) || !to.typ.Equals(iceberg.DateType{}) {
		return err
	}
	if err == nil || to.key || !rc.rounder.Allows(err) {
		return err
	}
	return nil
}

// valueError returns the error of a value that does not fit its column. It is the table's error if the
// source's table and the target disagree: the record is valid, and so are those that follow.
func (p *plan) valueError(to *column, err error) error {
	c := &p.src.Columns[to.from]
	declared := p.src.Database != "" || !c.Guessed
	_, isDecimal := decimalIn(to.typ)
	// PostgreSQL's numeric has NaN also with a precision.
	mayExceed := tables.ExceedsDigits(c, decimalDigits) ||
		c.Family == record.FamilyDecimal && !differs(to.typ, typeOf(c))
	switch {
	case errors.Is(err, errType), errors.Is(err, errNoField):
	case errors.Is(err, errDate) && !to.key:
		return tables.Misfit(p.table, to.name, to.typ.String(), err, tables.AllowsDates)
	case isDecimal && mayExceed && !to.key:
		return tables.Misfit(p.table, to.name, to.typ.String(), err, tables.AllowsNumbers)
	case declared && !errors.Is(err, errDate) && differs(to.typ, typeOf(c)):
		err = fmt.Errorf("%w: the source's type is %s, but the column's type is %s: change the column, or write to "+
			"another table", err, c.Type, to.typ)
	default:
		return fmt.Errorf("column %s: %w", c.Name, err)
	}
	return tables.Errorf(p.table, "column %q of table %s: %w", to.name, p.table, err)
}

// differs reports whether a column has another type than the source's values need. Text for a column of
// times, UUIDs or nested values does not count: the user has chosen to parse it.
func differs(have, want iceberg.Type) bool {
	if _, text := want.(iceberg.StringType); text {
		switch have.(type) {
		case iceberg.DateType, iceberg.TimeType, iceberg.TimestampType, iceberg.TimestampTzType, iceberg.UUIDType,
			iceberg.NestedType:
			return false
		}
	}
	return !have.Equals(want)
}

func (p *plan) nullError(to *column) error {
	if to.key {
		return fmt.Errorf("column %q of the primary key is null", to.name)
	}
	return fmt.Errorf("column %q is null, but table %s requires a value: make the column optional in that table",
		to.name, p.table)
}

// valuesLeftOut counts the values of a source's row that the table does not get.
func (p *plan) valuesLeftOut(row record.Row) (n int64) {
	for _, at := range p.leftOut {
		if row[at].Kind > record.KindNull {
			n++
		}
	}
	return n
}
