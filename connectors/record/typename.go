package record

import "strings"

// A column's Type has no dialect, and readers of Canal JSON, functions and other formats pass it on
// as text. So the spelling must tell the dialects apart: a bare name means the built-in type, and
// any other type of that name has its schema before it.

// PostgresType is a type as PostgreSQL's catalog describes it.
type PostgresType struct {
	// Name is the result of format_type. Schema is the result of quote_ident.
	Name, Schema string
	// Base is true if the type, or the element of an array, is no enum, domain, range or composite.
	Base bool
}

// extensionTypes are the types of PostgreSQL's extensions that sinks know. The value is true for
// those that they also know with a schema.
var extensionTypes = map[string]bool{
	"hstore": false, "citext": false, "vector": true, "halfvec": true, "sparsevec": true,
}

// cutTypeName splits `s.name(3)[]` into `s.`, `name` and `(3)[]`. A quoted name stays whole.
func cutTypeName(decl string) (schema, name, suffix string) {
	quoted := strings.LastIndexByte(decl, '"') + 1
	end := quoted + strings.IndexAny(decl[quoted:]+"(", "([")
	begin := 0
	if dot := strings.LastIndexByte(decl[quoted:end], '.'); dot >= 0 {
		begin = quoted + dot + 1
	}
	return decl[:begin], decl[begin:end], decl[end:]
}

// Declaration returns the Type of a column of this type. No reader takes it for another type.
func (t PostgresType) Declaration() string {
	schema, name, suffix := cutTypeName(t.Name)
	anySchema, extension := extensionTypes[name]
	family, array := families[name], strings.HasSuffix(suffix, "[]")
	switch {
	case anySchema && !t.Base:
		return t.Schema + `."` + name + `"` + suffix
	case schema != "":
		return t.Name
	case family == FamilyGeometry && !array: // MySQL's values are bytes, but these are text
		return t.Schema + "." + name
	case family == FamilyVector && !array:
	case t.Schema == "pg_catalog", extension && t.Base, !extension && family == FamilyUnknown:
		return t.Name
	}
	return t.Schema + "." + t.Name
}

// SameType reports whether a stored Type and a present one mean the same type. Earlier releases
// have stored some of PostgreSQL's user-defined types without the marks of Declaration.
func SameType(stored, now string) bool {
	if stored == now {
		return true
	}
	for name, anySchema := range extensionTypes {
		if anySchema {
			now = strings.Replace(now, `."`+name+`"`, "."+name, 1)
		}
	}
	_, name, suffix := cutTypeName(now)
	_, extension := extensionTypes[name]
	wasBare := extension || families[name] != FamilyUnknown && postgresFamilies[name] == FamilyUnknown
	return stored == now || wasBare && stored == name+suffix
}
