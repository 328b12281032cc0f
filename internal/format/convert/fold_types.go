package convert

import (
	"cmp"
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// This file maps the types of all formats to columns. A logical type has the same family in every
// format; docs/reference/values.md has the table.

// instant returns the column of Debezium's ZonedTimestamp. For MySQL, the epoch stands for the zero
// timestamp; for all other sources it is the epoch.
func (o origin) instant(s *record.Schema) record.Column {
	mysql := o.connector == "mysql" || o.connector == "mariadb"
	if decl := strings.ToLower(paramOf(s, sourceType)); decl != "" {
		mysql = decl != "timestamptz" && !strings.HasSuffix(decl, "with time zone")
	}
	if mysql {
		return declared("timestamp(6)")
	}
	return declared(instantType)
}

func paramOf(s *record.Schema, name string) string {
	for _, p := range s.Params {
		if p[0] == name {
			return p[1]
		}
	}
	return ""
}

// vague reports whether a schema leaves the source's type open, and returns the narrowest possible
// integer type. Text has no length in a schema, and Debezium's int64 may be INT UNSIGNED.
func vague(s *record.Schema, c *record.Column) (guessed bool, least string) {
	switch c.Family {
	case record.FamilyEnum, record.FamilySet, record.FamilyBit, record.FamilyFloat, record.FamilyDouble:
		return false, ""
	case record.FamilyDecimal:
		return paramOf(s, precisionKey) == "", ""
	case record.FamilyInt:
		return true, "smallint unsigned"
	case record.FamilyBigInt:
		return !c.Unsigned, "int unsigned"
	default:
		return true, ""
	}
}

// The declarations of a point in time. Unlike MySQL's timestamp, it has the epoch and no zero date.
const (
	instantType       = "timestamp(6) with time zone"
	instantMillisType = "timestamp(3) with time zone"
)

// declared returns a nullable column of a type in MySQL's or PostgreSQL's words.
func declared(decl string) record.Column {
	c := record.ParseCanalType(decl)
	c.Nullable = true
	return c
}

// guessed is the column of a value without schema, which says nothing on its column but for what has no place there.
func guessed(v any) record.Column {
	decl, least := "longtext", ""
	switch v := v.(type) {
	case bool:
		decl = "boolean"
	case json.Number:
		decl, least = ofNumber(v)
	case float64:
		if decl = "double"; v != math.Trunc(v) {
			least = leastFraction
		}
	case int64:
		decl, least = "bigint", leastWhole(v)
	case map[string]any, []any:
		decl = "json"
	}
	c := declared(decl)
	c.Guessed, c.Least, c.Untyped = true, least, v == nil
	return c
}

// logicalTypes are the declarations of the named schemas that have no parameters.
var logicalTypes = map[string]string{
	variableDecimal: "numeric",

	record.LogicalDate: "date", "io.debezium.time.Date": "date", "io.debezium.time.IsoDate": "date",
	"io.debezium.time.Year": "year",

	record.LogicalTime: "time(3)", "io.debezium.time.Time": "time(3)", "io.debezium.time.MicroTime": "time(6)",
	"io.debezium.time.NanoTime": "time(6)", "io.debezium.time.IsoTime": "time(6)", avroTimeMicros: "time(6)",
	"io.debezium.time.ZonedTime": "time(6) with time zone", "io.debezium.time.Interval": "interval",

	record.LogicalTimestamp: "datetime(3)", "io.debezium.time.Timestamp": "datetime(3)", avroLocalMillis: "datetime(3)",
	"io.debezium.time.MicroTimestamp": "datetime(6)", "io.debezium.time.NanoTimestamp": "datetime(6)",
	"io.debezium.time.IsoTimestamp": "datetime(6)", avroLocalMicros: "datetime(6)", avroLocalNanos: "datetime(6)",
	avroNanos:      "datetime(6)", // in UTC: an instant has no nanoseconds, and ClickHouse can store them
	zonedTimestamp: instantType, avroMicros: instantType,

	uuidName: "uuid", "io.debezium.data.Xml": "xml", jsonName: "json",
	"io.debezium.data.geometry.Point": "point", "io.debezium.data.geometry.Geometry": "geometry",
}

const (
	uuidName     = "io.debezium.data.Uuid"
	precisionKey = "connect.decimal.precision"
)

// plainTypes are the declarations of schemas without a known name. Text and bytes are unbounded, also
// in keys: each sink knows the limits of its own indexes.
var plainTypes = map[record.Type]string{
	record.TypeBoolean: "boolean", record.TypeInt8: "tinyint", record.TypeInt16: "smallint", record.TypeInt32: "int",
	record.TypeInt64: "bigint", record.TypeFloat: "float", record.TypeDouble: "double", record.TypeBytes: "longblob",
	record.TypeString: "longtext", record.TypeArray: "json", record.TypeMap: "json", record.TypeStruct: "json",
}

// columnFrom returns the column that a schema describes, by its logical type or else by its plain type.
func columnFrom(s *record.Schema) record.Column {
	if decl := strings.ToLower(paramOf(s, sourceType)); decl != "" {
		if c := declared(decl); refines(&c, s) {
			return c
		}
	}
	if decl := logicalTypes[s.Name]; decl != "" {
		return declared(decl)
	}
	switch s.Name {
	case record.LogicalDecimal:
		return declared("decimal(" + cmp.Or(paramOf(s, precisionKey), "65") + "," + paramOf(s, "scale") + ")")
	case "io.debezium.data.Bits":
		length := paramOf(s, "length")
		if n, err := strconv.Atoi(length); err == nil && n > 64 {
			return varbit(n)
		}
		return declared("bit(" + length + ")")
	case "io.debezium.time.MicroDuration":
		c := declared("bigint")
		c.Duration = true
		return c
	case "io.debezium.data.Enum", "io.debezium.data.EnumSet":
		if allowed := paramOf(s, "allowed"); allowed != "" {
			return declared(membersDecl(s.Name == "io.debezium.data.EnumSet", allowed))
		}
	}
	c := declared(cmp.Or(plainTypes[s.Type], "longtext"))
	if nestsBytes(s) {
		items := declared("longblob")
		c.Items = &items
	}
	// An array with a default stays JSON, because the default's text is no literal of an array type.
	if s.Type == record.TypeArray && s.Name == "" && s.Items != nil && s.Default == nil {
		if items := columnFrom(s.Items); isArrayItem(&items) {
			c.Type, c.Items = items.Type+"[]", &items // the values stay JSON, which older tables hold
		}
	}
	return c
}

// refines reports whether the type that the source declares says more than the schema, and suits its values.
func refines(c *record.Column, s *record.Schema) bool {
	switch {
	case s.Name == record.LogicalTimestamp:
		return c.Family == record.FamilyTimestamp && strings.HasSuffix(c.Type, "with time zone")
	case s.Name != "":
		return false
	case s.Type == record.TypeInt64: // Debezium's values from 1<<63 on are negative
		return c.Family == record.FamilyBigInt && c.Unsigned
	default:
		return s.Type == record.TypeString && asText(c.Family)
	}
}

// isArrayItem reports whether a typed array can hold a column's values as appendNested writes them.
func isArrayItem(c *record.Column) bool {
	switch c.Family {
	case record.FamilyJSON, record.FamilyGeometry, record.FamilyBit, record.FamilyBits, record.FamilyEnum,
		record.FamilySet:
		return false
	default:
		return !c.Duration && !c.Unsigned
	}
}

// varbit is the column of more bits than a number has, which only PostgreSQL's may be: text.
func varbit(length int) record.Column {
	decl := "bit varying"
	if length < math.MaxInt32 { // Debezium's word for any length
		decl += "(" + strconv.Itoa(length) + ")"
	}
	return declared(decl)
}

// membersDecl returns the declaration of an ENUM or SET. Debezium escapes commas within members.
func membersDecl(set bool, allowed string) string {
	var b strings.Builder
	b.WriteString("enum('")
	if set {
		b.Reset()
		b.WriteString("set('")
	}
	for i := 0; i < len(allowed); i++ {
		switch c := allowed[i]; {
		case c == '\\' && i+1 < len(allowed) && allowed[i+1] == ',':
			i++
			b.WriteByte(',')
		case c == ',':
			b.WriteString("','")
		case c == '\'':
			b.WriteString("''")
		default:
			b.WriteByte(c)
		}
	}
	b.WriteString("')")
	return b.String()
}
