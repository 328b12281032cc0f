package record

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// ParseCanalType fills a column's type from the declaration in a message of Canal JSON, which is MySQL's, or PostgreSQL's where it alone has it.
func ParseCanalType(decl string) Column {
	if !postgresOnly(decl) {
		if c := ParseMySQLType(decl); c.Family != FamilyBit || c.Length <= 64 { // MySQL has no longer ones
			return c
		}
	}
	c := ParsePostgresType(decl)
	if c.Family == FamilyInstant { // whose text in Canal JSON is that of TIMESTAMP
		c.Family = FamilyTimestamp
	}
	return c
}

// postgresOnly reports whether a declaration is PostgreSQL's and can't be MySQL's.
func postgresOnly(decl string) bool {
	switch decl {
	case "numeric", "bytea", "jsonb", "xml", "interval", "boolean", "uuid": // MySQL prints tinyint(1) for BOOLEAN
		return true
	}
	return strings.HasSuffix(decl, "[]") || strings.HasPrefix(decl, "character") || strings.HasSuffix(decl, " time zone") || strings.HasPrefix(decl, "bit varying")
}

// ParsePostgresType fills a column's type from PostgreSQL's own declaration, as format_type has it: "numeric(10,2)", "timestamp(3) with time
// zone", "integer[]". What it does not know becomes FamilyUnknown, which is text.
func ParsePostgresType(decl string) Column {
	c := Column{Type: decl}
	if item, ok := strings.CutSuffix(decl, "[]"); ok {
		items := ParsePostgresType(item)
		c.Family, c.Items = FamilyArray, &items
		return c
	}
	base, args := decl, ""
	if open := strings.IndexByte(decl, '('); open >= 0 {
		if end := strings.IndexByte(decl[open:], ')'); end > 0 {
			base, args = decl[:open]+decl[open+end+1:], decl[open+1:open+end]
		}
	}
	switch base {
	case "numeric":
		if c.Family = FamilyNumeric; args != "" {
			p, s, _ := strings.Cut(args, ",")
			c.Family, c.Length, c.Scale = FamilyDecimal, number(p, 0), number(s, 0)
		}
		if c.Scale < 0 { // rounds to tens; its values have no fraction
			c.Family = FamilyNumeric
		}
	case "money":
		c.Family, c.Scale = FamilyDecimal, 2
	case "bit":
		if c.Family, c.Length = FamilyBit, number(args, 1); c.Length > 64 {
			c.Family = FamilyBits
		}
	case "bit varying":
		c.Family, c.Length = FamilyBits, number(args, 0)
	case "character":
		c.Family, c.Length = FamilyChar, number(args, 1)
	case "character varying":
		c.Family, c.Length = FamilyVarchar, number(args, 0)
	case "time without time zone":
		c.Family, c.Scale = FamilyTime, number(args, 6)
	case "time with time zone":
		c.Family, c.Scale = FamilyTimeZoned, number(args, 6)
	case "timestamp without time zone":
		c.Family, c.Scale = FamilyDateTime, number(args, 6)
	case "timestamp with time zone":
		c.Family, c.Scale = FamilyInstant, number(args, 6)
	case "hstore":
		c.Family = FamilyJSON
	default:
		if c.Family = postgresFamilies[base]; base == "interval" || strings.HasPrefix(base, "interval ") {
			c.Family = FamilyInterval
		}
	}
	return c
}

var postgresFamilies = map[string]Family{
	"boolean": FamilyBoolean, "smallint": FamilySmallInt, "integer": FamilyInt, "bigint": FamilyBigInt, "oid": FamilyBigInt,
	"real": FamilyFloat, "double precision": FamilyDouble, "text": FamilyText, "name": FamilyText, "citext": FamilyText, `"char"`: FamilyChar,
	"bytea": FamilyBlob, "date": FamilyDate, "json": FamilyJSON, "jsonb": FamilyJSON, "uuid": FamilyUUID, "xml": FamilyXML,
}

// PostgresDatum reads a value from the text that PostgreSQL writes with DateStyle ISO, IntervalStyle iso_8601, TimeZone UTC, bytea_output hex
// and lc_monetary C. take gives memory for what the value keeps; text itself is not kept.
func PostgresDatum(c *Column, text []byte, take func(n int) []byte) (Datum, error) {
	keep := func(b []byte) Datum {
		out := take(len(b))
		copy(out, b)
		return Text(out)
	}
	switch c.Family {
	case FamilyBoolean:
		if len(text) != 1 {
			return Datum{}, fmt.Errorf("%q is not a boolean", text)
		}
		return Uint(uint64(b2i(text[0] == 't'))), nil
	case FamilySmallInt, FamilyInt, FamilyBigInt:
		n, err := strconv.ParseInt(string(text), 10, 64)
		return Int(n), err
	case FamilyFloat:
		f, err := strconv.ParseFloat(string(text), 32)
		return Float32(float32(f)), err
	case FamilyDouble:
		f, err := strconv.ParseFloat(string(text), 64)
		return Float64(f), err
	case FamilyBit:
		n, err := strconv.ParseUint(string(text), 2, 64)
		return Uint(n), err
	case FamilyBlob:
		digits, ok := bytes.CutPrefix(text, []byte(`\x`))
		if !ok || len(digits)%2 != 0 {
			return Datum{}, fmt.Errorf("the bytea value is not in hex format")
		}
		out := take(len(digits) / 2)
		_, err := hex.Decode(out, digits)
		return Bytes(out), err
	case FamilyInstant:
		us, err := ParsePostgresTime(text)
		return Int(us), err
	case FamilyDecimal:
		if c.Type == "money" {
			return keep(moneyDigits(text)), nil
		}
	case FamilyJSON:
		if c.Type == "hstore" {
			out, err := hstoreJSON(text)
			return keep(out), err
		}
	}
	return keep(text), nil
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// moneyDigits takes the signs of a currency and of thousands away: -$1,234.50.
func moneyDigits(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for _, c := range text {
		if c == '-' || c == '.' || c >= '0' && c <= '9' {
			out = append(out, c)
		}
	}
	return out
}

// ParsePostgresTime reads 2024-02-29, 2024-02-29 10:11:12.5 and the latter with +00 as µs since the Unix epoch, with years of any length, BC
// and infinity. What is written otherwise is read as ParseTime does.
func ParsePostgresTime(text []byte) (int64, error) {
	if us, ok := postgresTime(text); ok {
		return us, nil
	}
	t, err := ParseTime(text)
	return t.Micros(), err
}

// postgresTime reads the form that nearly all times have, in less time than ParseTime; false: it is another one.
func postgresTime(text []byte) (us int64, ok bool) {
	s, bc := bytes.CutSuffix(text, []byte(" BC"))
	day, clock, timed := bytes.Cut(s, []byte(" "))
	dash := bytes.IndexByte(day, '-')
	if dash < 4 || dash > 6 || len(day) != dash+6 || day[dash+3] != '-' {
		return 0, false
	}
	year, ok1 := digits(day[:dash])
	month, ok2 := digits(day[dash+1 : dash+3])
	dom, ok3 := digits(day[dash+4:])
	if !ok1 || !ok2 || !ok3 || year == 0 || month < 1 || month > 12 || dom < 1 {
		return 0, false
	}
	if bc {
		year = 1 - year
	}
	if dom > daysOf(year, month) {
		return 0, false
	}
	us = daysSinceEpoch(year, month, dom) * secondsOfDay * 1_000_000
	if !timed {
		return us, true
	}
	clock, _ = bytes.CutSuffix(clock, []byte("+00"))
	of, ok := PostgresClock(clock)
	return us + of, ok
}

// PostgresClock reads 10:11:12[.ffffff] as µs; false: it is no time of a day.
func PostgresClock(b []byte) (int64, bool) {
	if len(b) < 8 || len(b) > 15 || b[2] != ':' || b[5] != ':' || len(b) == 9 || len(b) > 8 && b[8] != '.' {
		return 0, false
	}
	h, ok1 := digits(b[:2])
	m, ok2 := digits(b[3:5])
	s, ok3 := digits(b[6:8])
	us := int64(h*3600+m*60+s) * 1_000_000
	if len(b) > 9 {
		f, ok := digits(b[9:])
		if !ok {
			return 0, false
		}
		for range 15 - len(b) {
			f *= 10
		}
		us += int64(f)
	}
	return us, ok1 && ok2 && ok3
}

func digits(b []byte) (int, bool) {
	n := 0
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int(c-'0')
	}
	return n, len(b) > 0 && len(b) < 10
}

// hstoreJSON turns "a"=>"1", "b"=>NULL into {"a":"1","b":null}.
func hstoreJSON(text []byte) ([]byte, error) {
	out := []byte{'{'}
	bad := fmt.Errorf("%q is not an hstore value", text)
	for i := 0; i < len(text); {
		if len(out) > 1 {
			if !bytes.HasPrefix(text[i:], []byte(", ")) {
				return nil, bad
			}
			i += 2
			out = append(out, ',')
		}
		for _, value := range []bool{false, true} {
			if value {
				if !bytes.HasPrefix(text[i:], []byte("=>")) {
					return nil, bad
				}
				i += 2
				out = append(out, ':')
				if bytes.HasPrefix(text[i:], []byte("NULL")) {
					i += 4
					out = append(out, "null"...)
					continue
				}
			}
			part, n, ok := unquote(text[i:])
			if !ok {
				return nil, bad
			}
			i += n
			out = appendQuoted(out, part)
		}
	}
	return append(out, '}'), nil
}

// unquote reads "a\"b" at the beginning of text, and says how long it was.
func unquote(text []byte) (out []byte, n int, ok bool) {
	if len(text) < 2 || text[0] != '"' {
		return nil, 0, false
	}
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '"':
			return out, i + 1, true
		case '\\':
			if i++; i == len(text) {
				return nil, 0, false
			}
		}
		out = append(out, text[i])
	}
	return nil, 0, false
}

// appendQuoted writes a string of JSON. The result is a value in topics, so a line feed must stay
// \u000a, where jsontext.AppendQuote writes \n.
func appendQuoted(dst, text []byte) []byte {
	dst = append(dst, '"')
	for _, c := range text {
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c < 0x20:
			dst = fmt.Appendf(dst, `\u%04x`, c)
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

// PostgresArray calls item for each element of an array as the server writes it: {1,"a b",NULL}. null is for NULL; nested arrays come as their
// own text, where nested is true. A lower bound other than one ([0:1]={1,2}) is passed over.
func PostgresArray(text []byte, item func(element []byte, null, nested bool) error) error {
	bad := fmt.Errorf("%q is not an array", text)
	if len(text) > 0 && text[0] == '[' {
		_, after, ok := bytes.Cut(text, []byte("="))
		if !ok {
			return bad
		}
		text = after
	}
	if len(text) < 2 || text[0] != '{' || text[len(text)-1] != '}' {
		return bad
	}
	for s := text[1 : len(text)-1]; len(s) > 0; {
		var n int
		switch s[0] {
		case '"':
			part, used, ok := unquote(s)
			if !ok {
				return bad
			}
			if err := item(part, false, false); err != nil {
				return err
			}
			n = used
		case '{':
			if n = nestedEnd(s); n < 0 {
				return bad
			}
			if err := item(s[:n], false, true); err != nil {
				return err
			}
		default:
			if n = bytes.IndexByte(s, ','); n < 0 {
				n = len(s)
			}
			null := string(s[:n]) == "NULL"
			if n == 0 || bytes.ContainsAny(s[:n], `{}"\`) {
				return bad
			}
			if err := item(s[:n], null, false); err != nil {
				return err
			}
		}
		if s = s[n:]; len(s) == 0 {
			return nil
		}
		if s[0] != ',' || len(s) == 1 {
			return bad
		}
		s = s[1:]
	}
	return nil
}

// nestedEnd is the length of the array in braces at the beginning of s; -1: it does not end.
func nestedEnd(s []byte) int {
	depth, in := 0, false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case in && c == '\\':
			i++
		case c == '"':
			in = !in
		case in:
		case c == '{':
			depth++
		case c == '}':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return -1
}
