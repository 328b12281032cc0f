package mysql

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// mysqlArgument turns a value into what the driver sends.
func mysqlArgument(f sqldb.Field, d record.Datum) (any, error) {
	a, err := mysqlValue(f, d)
	if f.To.Kind == "text" {
		switch a.(type) { // a key that is compared with a number is taken for one: 012 and 12abc would be 12, too
		case int64, uint64:
			a = fmt.Sprint(a)
		}
	}
	return a, err
}

func mysqlValue(f sqldb.Field, d record.Datum) (any, error) {
	if f.To.Times != sqldb.NoTimes && f.Counts(&d) {
		text, _ := sqldb.NumberText(d)
		t, err := sqldb.MomentOfNumber(&f, text)
		if err != nil {
			return nil, err
		}
		return mysqlInstant(f, t)
	}
	switch d.Kind {
	case record.KindInt:
		if f.From.Family == record.FamilyTimestamp && d.Int() == 0 && !tables.Zoned(f.From) {
			return "0000-00-00 00:00:00", nil
		}
		if f.From.Family == record.FamilyTimestamp || f.From.Family == record.FamilyInstant {
			switch d.Int() {
			case record.InfinityMax:
				return onlyText(f, "infinity")
			case record.InfinityMin:
				return onlyText(f, "-infinity")
			}
			return time.UnixMicro(d.Int()).UTC().Format("2006-01-02 15:04:05.000000"), nil
		}
		return d.Int(), nil
	case record.KindUint:
		// Members go by their names: the target may have others, or another order. MySQL's error value, 0, is "".
		if (f.From.Family == record.FamilyEnum || f.From.Family == record.FamilySet) && f.To.Kind != "whole" {
			names, err := tables.AppendMembers(nil, f.From, d.Uint())
			return string(names), err
		}
		return d.Uint(), nil
	case record.KindFloat32:
		return mysqlFloat(f, float64(d.Float32()), d.Float32())
	case record.KindFloat64:
		return mysqlFloat(f, d.Float64(), d.Float64())
	case record.KindText:
		return mysqlText(f, d.B)
	case record.KindBytes:
		if d.B == nil { // an empty value out of Protobuf; to the driver nil is NULL
			return []byte{}, nil
		}
		if f.To.Type.Base == "json" && utf8.Valid(d.B) { // MySQL refuses a binary string there
			return textOf(d.B), nil
		}
		return d.B, nil
	case record.KindAbsent, record.KindNull:
	}
	return nil, nil
}

// mysqlFloat keeps NaN and infinity out of the statement, where they would be names of columns.
func mysqlFloat(f sqldb.Field, v float64, as any) (any, error) {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return onlyText(f, string(sqldb.AppendFloat(nil, v, 64)))
	}
	if f.IsGuessedDecimal() {
		text, err := sqldb.GuessedDecimal(&f, v)
		return string(text), err
	}
	if base := f.To.Type.Base; v != math.Trunc(v) && base != "decimal" && f.To.Kind == "whole" {
		return nil, fmt.Errorf("%v is not an integer, which %s needs", v, base)
	}
	return as, nil
}

// onlyText is for values that PostgreSQL has and MySQL's numbers and times have not.
func onlyText(f sqldb.Field, v string) (any, error) {
	if f.To.Kind != "text" {
		return nil, fmt.Errorf("%s is outside the range of MySQL's %s: "+
			"make the column text, or replace the value in a transform", v, f.To.Type.Base)
	}
	return v, nil
}

func mysqlText(f sqldb.Field, b []byte) (any, error) {
	if f.To.Kind == "whole" || f.To.Kind == "bit" && f.From.Family == record.FamilyBits {
		b = tables.Digits(f.From, b)
		if err := sqldb.Exact(b, tables.Type{N: 1, S: f.To.Type.S}); err != nil {
			return nil, err
		}
		// In a key of several columns, MySQL compares text with an integer as doubles, which confuses large numbers.
		if n, ok := integer(b); ok && f.To.Type.Base != "decimal" {
			return n, nil
		}
	}
	switch {
	case f.To.Times == sqldb.Moments:
		return mysqlMoment(f, b)
	case f.To.Type.Base == "char":
		// The column drops trailing blanks, so a padded key matches no row in a NO PAD collation.
		b = b[:len(bytes.TrimRight(b, " "))] // TrimRight can return nil, which means NULL
	case f.To.Type.Base == "tinyint":
		switch string(b) { // PostgreSQL's boolean
		case "t", "true":
			return 1, nil
		case "f", "false":
			return 0, nil
		}
	}
	return textOf(b), nil
}

// largeText is the size in bytes from which on the driver reads a value where it lies in the message. A copy of a row
// that is large for the node's memory could end it.
const largeText = 1 << 20

// textOf returns a value as a string. Nobody changes the bytes of a record, and they stay until the flush.
func textOf(b []byte) string {
	if len(b) < largeText {
		return string(b)
	}
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// integer reads a number whose fraction is nothing but zeros.
func integer(b []byte) (any, bool) {
	digits, _, _ := strings.Cut(string(b), ".")
	if n, err := strconv.ParseInt(digits, 10, 64); err == nil {
		return n, true
	}
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, err == nil
}

// mysqlMoment writes text for a column of MySQL's that holds dates.
func mysqlMoment(f sqldb.Field, b []byte) (any, error) {
	if sqldb.PlainMoment(b) {
		return string(b), nil
	}
	t, err := record.ParseTime(b)
	switch {
	case errors.Is(err, record.ErrZeroDate), errors.Is(err, record.ErrNoTime):
		return string(b), nil // the server may know it
	case err != nil:
		return nil, err
	}
	return mysqlInstant(f, t)
}

func mysqlInstant(f sqldb.Field, t record.Time) (any, error) {
	switch text := string(sqldb.AppendInstant(nil, t.Micros())); {
	case t.End != 0:
		return onlyText(f, text)
	case strings.HasSuffix(text, " BC"):
		return onlyText(f, "a year BC")
	case f.To.Type.Base == "date":
		return string(record.AppendDay(nil, t.Day())), nil
	default:
		return strings.TrimSuffix(text, "+00"), nil
	}
}
