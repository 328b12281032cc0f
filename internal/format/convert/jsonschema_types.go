package convert

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// This file maps JSON Schemas to schemas and back. The keywords that begin with "connect." are those of
// Confluent's converter.

// jsonSchemaTypes are JSON Schema's type and the keyword connect.type of each type.
var jsonSchemaTypes = map[record.Type][2]string{
	record.TypeBoolean: {"boolean"}, record.TypeString: {"string"}, record.TypeBytes: {"string", "bytes"},
	record.TypeInt8: {"integer", "int8"}, record.TypeInt16: {"integer", "int16"},
	record.TypeInt32: {"integer", "int32"}, record.TypeInt64: {"integer", "int64"},
	record.TypeFloat: {"number", "float32"}, record.TypeDouble: {"number", "float64"},
	record.TypeArray: {"array"}, record.TypeStruct: {"object"}, record.TypeMap: {"object", "map"},
}

// appendJSONSchema writes a schema as JSON Schema. index is its place in a struct, or -1.
func appendJSONSchema(dst []byte, s *record.Schema, index int, o *connectOptions) []byte {
	member := func(name, value string) {
		if value != "" {
			dst = appendJSONString(append(dst, `,"`+name+`":`...), value)
		}
	}
	if dst = append(dst, '{'); index >= 0 {
		dst = fmt.Appendf(dst, `"connect.index":%d,`, index)
	}
	if s.Optional {
		dst = append(dst, `"oneOf":[{"type":"null"},{`...)
	}
	words := jsonSchemaTypes[s.Type]
	if s.Name == record.LogicalDecimal {
		words[0] = "number"
	}
	dst = appendJSONString(append(dst, `"type":`...), words[0])
	member("title", s.Name)
	member("description", s.Doc)
	member("connect.type", words[1])
	if s.Version != 0 {
		dst = fmt.Appendf(dst, `,"connect.version":%d`, s.Version)
	}
	if len(s.Params) > 0 {
		dst = append(dst, `,"connect.parameters":{`...)
		for i, p := range s.Params {
			dst = appendJSONString(append(appendJSONString(comma(dst, i), p[0]), ':'), p[1])
		}
		dst = append(dst, '}')
	}
	if s.Default != nil {
		dst = appendTyped(append(dst, `,"default":`...), s, s.Default, o)
	}
	switch s.Type {
	case record.TypeArray:
		dst = appendJSONSchema(append(dst, `,"items":`...), s.Items, -1, o)
	case record.TypeMap:
		dst = appendJSONSchema(append(dst, `,"additionalProperties":`...), s.Items, -1, o)
	case record.TypeStruct:
		dst = append(dst, `,"properties":{`...)
		for i, f := range s.Fields {
			dst = appendJSONSchema(append(appendJSONString(comma(dst, i), f.Name), ':'), f.Schema, i, o)
		}
		dst = append(dst, '}')
	default:
	}
	if s.Optional {
		dst = append(dst, `}]`...)
	}
	return append(dst, '}')
}

// jsonSchemaNode has the keywords that decide a type.
type jsonSchemaNode struct {
	Ref          string `json:"$ref"`
	Type         any    // a word or a list
	Title        string
	Description  string
	Format       string
	Default      any
	Enum         []any
	OneOf, AnyOf []json.RawMessage
	Properties   map[string]json.RawMessage
	Items        json.RawMessage
	Additional   json.RawMessage `json:"additionalProperties"`
	ConnectType  string          `json:"connect.type"`
	Version      int             `json:"connect.version"`
	Parameters   json.RawMessage `json:"connect.parameters"`
}

// jsonName is the logical type of JSON text. Without a version, it stands for a part of a JSON Schema that has no
// single type, whose values are JSON themselves.
const jsonName = "io.debezium.data.Json"

var (
	anyJSON = &record.Schema{Type: record.TypeString, Optional: true, Name: jsonName}
	// jsonFormats are the logical types of strings with a format.
	jsonFormats = map[string]string{"date-time": zonedTimestamp, "date": "io.debezium.time.IsoDate", "uuid": uuidName}
)

// Bounds of a JSON Schema (I8): references can make a short text describe a huge type.
const (
	jsonSchemaNodesMax = 100_000
	jsonSchemaDepthMax = 64
)

// jsonSchemaReader converts one JSON Schema.
type jsonSchemaReader struct {
	root         []byte
	nodes, depth int
	// within are the references that lead to the current node. targets are all that were resolved.
	within  []string
	targets map[string][]byte
}

// schemaFromJSONSchema returns the schema of a JSON Schema's values. All its parts are optional.
func schemaFromJSONSchema(text []byte) (*record.Schema, error) {
	if !json.Valid(text) {
		return nil, errors.New("the JSON Schema is not JSON")
	}
	return (&jsonSchemaReader{root: text, within: []string{"#"}, targets: map[string][]byte{}}).read(text)
}

func (r *jsonSchemaReader) read(text []byte) (*record.Schema, error) {
	if r.nodes++; r.nodes > jsonSchemaNodesMax {
		return nil, fmt.Errorf("the JSON Schema has more than %d parts", jsonSchemaNodesMax)
	}
	r.depth++
	defer func() { r.depth-- }()
	var n jsonSchemaNode
	if r.depth > jsonSchemaDepthMax || unmarshalNumbers(text, &n) != nil {
		return anyJSON, nil // true, false and lists of schemas name no single type
	}
	if n.Ref != "" {
		return r.readReference(n.Ref)
	}
	branches := slices.DeleteFunc(slices.Concat(n.OneOf, n.AnyOf), func(b json.RawMessage) bool {
		var branch struct{ Type any }
		return json.Unmarshal(b, &branch) == nil && branch.Type == "null"
	})
	if n.Type == nil && len(branches) == 1 {
		return r.read(branches[0])
	}
	s := n.plain()
	var err error
	switch s.Type {
	case "":
		return anyJSON, nil
	case record.TypeArray:
		s.Items, err = r.read(n.Items)
	case record.TypeMap:
		s.Keys = stringSchema
		s.Items, err = r.read(n.Additional)
	case record.TypeStruct:
		if s.Fields, err = r.readFields(&n); len(s.Fields) == 0 && err == nil {
			return anyJSON, nil
		}
	default:
		s.Default, _ = readValue(s, n.Default, false) // JSON Schema allows a default of another type
	}
	return s, err
}

// plain returns the node's schema without its parts. The type is empty if the node has no single one.
func (n *jsonSchemaNode) plain() *record.Schema {
	word, _ := n.Type.(string)
	if words, ok := n.Type.([]any); ok {
		if words = slices.DeleteFunc(words, func(w any) bool { return w == "null" }); len(words) == 1 {
			word, _ = words[0].(string)
		}
	}
	notText := func(v any) bool { _, text := v.(string); return !text && v != nil }
	if n.Type == nil && len(n.Enum) > 0 && !slices.ContainsFunc(n.Enum, notText) {
		word = "string"
	}
	s := &record.Schema{Optional: true, Doc: n.Description, Version: n.Version}
	s.Type = cmp.Or(jsonTypes[n.ConnectType], map[string]record.Type{
		"boolean": record.TypeBoolean, "string": record.TypeString, "integer": record.TypeInt64,
		"number": record.TypeDouble, "array": record.TypeArray, "object": record.TypeStruct,
	}[word])
	if s.Type == record.TypeMap && word != "object" { // a list of entries
		s.Type = ""
	}
	// Other writers use the title for people.
	if s.Type == record.TypeStruct || n.Version != 0 || n.ConnectType != "" {
		s.Name = n.Title
	} else if s.Type == record.TypeString {
		s.Name = jsonFormats[n.Format]
	}
	names, values, _ := orderedStrings(n.Parameters) // parameters of another form are not Kafka Connect's
	for i := range names {
		s.Params = append(s.Params, [2]string{names[i], values[i]})
	}
	return s
}

// readFields returns the properties in the order of connect.index, and then of their names.
func (r *jsonSchemaReader) readFields(n *jsonSchemaNode) ([]record.Field, error) {
	var fields []record.Field
	places := map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(n.Properties)) {
		s, err := r.read(n.Properties[name])
		if err != nil {
			return nil, err
		}
		var place struct {
			Index int `json:"connect.index"`
		}
		_ = json.Unmarshal(n.Properties[name], &place) // a property without an index has 0
		fields, places[name] = append(fields, record.Field{Name: name, Schema: s}), place.Index
	}
	slices.SortStableFunc(fields, func(a, b record.Field) int { return cmp.Compare(places[a.Name], places[b.Name]) })
	return fields, nil
}

// readReference follows a JSON pointer within the schema. Recursive and other references have no single type.
func (r *jsonSchemaReader) readReference(ref string) (*record.Schema, error) {
	path, local := strings.CutPrefix(ref, "#/")
	if !local || slices.Contains(r.within, ref) {
		return anyJSON, nil
	}
	target, known := r.targets[ref]
	if !known {
		target = r.root
		for name := range strings.SplitSeq(path, "/") {
			var members map[string]json.RawMessage
			_ = json.Unmarshal(target, &members) // a missing target has no single type
			target = members[strings.NewReplacer("~1", "/", "~0", "~").Replace(name)]
		}
		r.targets[ref] = target
	}
	r.within = append(r.within, ref)
	defer func() { r.within = r.within[:len(r.within)-1] }()
	return r.read(target)
}

// wholeNumber returns v without a fraction of zeros if s is an integer. JSON Schema counts 1.0 as an integer.
func wholeNumber(s *record.Schema, v any) any {
	n, ok := v.(json.Number)
	if !ok || jsonSchemaTypes[s.Type][0] != "integer" {
		return v
	}
	if whole, fraction, found := strings.Cut(string(n), "."); found {
		if zero, err := strconv.ParseUint(fraction, 10, 64); err == nil && zero == 0 {
			return json.Number(whole)
		}
	}
	return v
}
