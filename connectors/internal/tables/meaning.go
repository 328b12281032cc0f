package tables

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// SameMeaning reports whether two declarations are spellings of one type. Shards spell a type in
// different ways if their servers differ in version or engine.
func SameMeaning(a, b string) bool {
	return record.SameType(a, b) || record.SameType(b, a) || meaningOf(a) == meaningOf(b)
}

// meaning is a type without the choices of its spelling.
type meaning struct {
	name, size, scale string
	unsigned, array   bool
}

// plainDeclaration does not match quoted names or members, in which each character counts.
var plainDeclaration = regexp.MustCompile(`^(?:pg_catalog\.)?([\w ]+)(?:\((\d+)(?:, ?(\d+))?\))?([a-z ]*)(\[\])*$`)

// synonyms has one name for each type, and the size that a declaration without one implies.
var synonyms = map[string]meaning{
	"integer": {name: "int"}, "int4": {name: "int"}, "int2": {name: "smallint"}, "int8": {name: "bigint"},
	"numeric": {name: "decimal"}, "decimal": {name: "decimal", size: "10"}, "bool": {name: "boolean"},
	"real": {name: "float"}, "double precision": {name: "double"}, // only PostgreSQL prints real
	"character": {name: "char", size: "1"}, "char": {name: "char", size: "1"}, "bpchar": {name: "char"},
	"character varying": {name: "varchar"}, "bytea": {name: "longblob"}, "jsonb": {name: "json"},
	"time without time zone":      {name: "time", size: "6"},
	"timestamp without time zone": {name: "datetime", size: "6"},
	"timestamp with time zone":    {name: "timestamp", size: "6"},
}

func meaningOf(declaration string) meaning {
	if declaration == UnboundedText {
		declaration = "longtext"
	}
	declaration, _, _ = strings.Cut(declaration, " COLLATE ")
	parts := plainDeclaration.FindStringSubmatch(strings.ToLower(declaration))
	if parts == nil {
		return meaning{name: declaration}
	}
	name, zerofill := strings.CutSuffix(parts[1]+parts[4], " zerofill")
	name, unsigned := strings.CutSuffix(name, " unsigned")
	m := meaning{
		name: cmp.Or(synonyms[name].name, name), size: cmp.Or(parts[2], synonyms[name].size, "0"),
		scale: cmp.Or(parts[3], "0"), unsigned: unsigned || zerofill, array: parts[5] != "",
	}
	switch m.name {
	case "tinyint", "smallint", "mediumint", "int", "bigint", "year":
		m.size = "" // it is only the width for display
	}
	return m
}
