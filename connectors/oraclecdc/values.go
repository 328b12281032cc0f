package oraclecdc

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// columnOf describes a column by Oracle's own words, as ALL_TAB_COLS has them: the source's type becomes a declaration that all sinks know. precision and scale are -1 where
// there are none. false: the column is not captured, since LogMiner's statements do not have such values.
func columnOf(name, typ string, length, precision, scale int) (record.Column, bool) {
	var decl string
	postgres := false
	base, _, _ := strings.Cut(typ, "(")
	switch strings.TrimSpace(base) {
	case "NUMBER":
		switch {
		case precision < 0 && scale == 0: // INTEGER
			decl = "decimal(38,0)"
		case precision < 0:
			decl, postgres = "numeric", true
		case scale > 0:
			decl = fmt.Sprintf("decimal(%d,%d)", max(precision, scale), scale)
		case precision-scale < 10:
			decl = "int"
		case precision-scale < 19:
			decl = "bigint"
		default:
			decl = fmt.Sprintf("decimal(%d,0)", precision-scale)
		}
	case "FLOAT":
		decl, postgres = "numeric", true
	case "BINARY_FLOAT":
		decl = "float"
	case "BINARY_DOUBLE":
		decl = "double"
	case "VARCHAR2", "NVARCHAR2", "VARCHAR":
		decl = fmt.Sprintf("varchar(%d)", length)
	case "CHAR", "NCHAR":
		decl = fmt.Sprintf("char(%d)", length)
	case "RAW":
		decl = fmt.Sprintf("varbinary(%d)", length)
	case "ROWID", "UROWID", "INTERVAL YEAR", "INTERVAL DAY":
		decl = "varchar(64)"
	case "DATE":
		decl = "datetime"
	case "TIMESTAMP":
		digits := min(max(scale, 0), 6)
		if strings.Contains(typ, "TIME ZONE") {
			decl, postgres = fmt.Sprintf("timestamp(%d) with time zone", digits), true
		} else {
			decl = fmt.Sprintf("datetime(%d)", digits)
		}
	default:
		return record.Column{}, false
	}
	c := record.ParseMySQLType(decl)
	if postgres {
		c = record.ParsePostgresType(decl)
	}
	c.Name, c.Nullable = name, true
	return c, true
}

// clock is how the session writes times: NLS_TIMESTAMP_TZ_FORMAT and the others are set to it.
var clock = regexp.MustCompile(`^(\d{4}-\d{2}-\d{2})[ T](\d{2}:\d{2}:\d{2})(?:\.(\d*))? ?(?:([+-]\d{2}):?(\d{2})|Z|UTC)?$`)

// datum reads a value as its column's. What it keeps is in b.
func datum(c *record.Column, l literal, b *cdc.Batch) (record.Datum, error) {
	switch {
	case l.function == unsupported:
		return record.Datum{}, configdef.Errorf("LogMiner cannot show its value (Unsupported Type): leave the column "+
			"out (%s)", configdef.Ref("column.exclude.list"))
	case l.null || l.text == "": // which are the same to Oracle
		return record.Null(), nil
	}
	text := l.text
	bad := func() (record.Datum, error) {
		return record.Datum{}, fmt.Errorf("%.100q is not a value of type %s", text, c.Type)
	}
	switch c.Family {
	case record.FamilyInt, record.FamilyBigInt:
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			if text, err = digits(text); err == nil {
				n, err = strconv.ParseInt(text, 10, 64)
			}
		}
		if err != nil {
			return bad()
		}
		return record.Int(n), nil
	case record.FamilyDecimal, record.FamilyNumeric:
		plain, err := digits(text)
		if err != nil {
			return bad()
		}
		return record.Text(b.CopyBytes([]byte(plain))), nil
	case record.FamilyFloat, record.FamilyDouble:
		f, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
		if err != nil {
			return bad()
		}
		if c.Family == record.FamilyFloat {
			return record.Float32(float32(f)), nil
		}
		return record.Float64(f), nil
	case record.FamilyVarbinary:
		raw, err := hex.DecodeString(text)
		if err != nil {
			return bad()
		}
		return record.Bytes(b.CopyBytes(raw)), nil
	case record.FamilyDateTime, record.FamilyInstant:
		m := clock.FindStringSubmatch(strings.TrimSpace(text)) // a blank has the place of the sign
		if m == nil {
			return bad()
		}
		fraction := (m[3] + "000000")[:6] // beyond µs it is cut, as no column type of the sinks has more
		if c.Family == record.FamilyDateTime {
			out := m[1] + " " + m[2]
			if c.Scale > 0 {
				out += "." + fraction[:c.Scale]
			}
			return record.Text(b.CopyBytes([]byte(out))), nil
		}
		zone := "+00:00"
		if m[4] != "" {
			zone = m[4] + ":" + m[5]
		}
		t, err := time.Parse("2006-01-02 15:04:05.000000-07:00", m[1]+" "+m[2]+"."+fraction+zone)
		if err != nil {
			return bad()
		}
		return record.Int(t.UnixMicro()), nil
	default:
		return record.Text(b.CopyBytes([]byte(text))), nil
	}
}

// digits writes a number as others do: Oracle leaves the zero before the point out, and writes very large and small ones with an exponent.
func digits(text string) (string, error) {
	text = strings.TrimSpace(text)
	if text == "" || strings.Trim(text, "0123456789+-.eE") != "" {
		return "", strconv.ErrSyntax
	}
	if strings.ContainsAny(text, "eE") {
		f, err := strconv.ParseFloat(text, 64)
		if err != nil || f != 0 && (math.Abs(f) > 1e126 || math.Abs(f) < 1e-131) || len(text) > 60 { // what NUMBER can be
			return "", strconv.ErrRange
		}
		if f == 0 {
			return "0", nil
		}
		r, ok := new(big.Rat).SetString(text)
		if !ok {
			return "", strconv.ErrSyntax
		}
		if text = r.FloatString(180); strings.Contains(text, ".") {
			text = strings.TrimRight(strings.TrimRight(text, "0"), ".")
		}
		return text, nil
	}
	sign := ""
	if text[0] == '-' {
		sign = "-"
	}
	text = strings.TrimLeft(text, "+-")
	whole, fraction, _ := strings.Cut(text, ".")
	if whole == "" {
		whole = "0"
	}
	if strings.Trim(whole+fraction, "0123456789") != "" {
		return "", strconv.ErrSyntax
	}
	if fraction == "" {
		return sign + whole, nil
	}
	return sign + whole + "." + fraction, nil
}
