package convert

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/connectors/record"
)

// This file keeps what Protobuf's types cannot express. A field option has the logical type, parameters and default.
// A box, which is a message with one field, holds a nullable list, a nullable item, or a list within a list.

// schemaParam is the parameter of the option confluent.field_meta that has the field's schema, as JSON.
const schemaParam = "connect.schema"

func isCollection(s *record.Schema) bool {
	return s.Type == record.TypeArray || s.Type == record.TypeMap
}

func needsBox(s *record.Schema, item bool) bool {
	if item {
		return s.Optional || isCollection(s)
	}
	return s.Optional && isCollection(s)
}

// boxContent returns the schema of the field in the box for s. A null field has no box, but a null item has one.
func boxContent(s *record.Schema, item bool) *record.Schema {
	if item {
		return s
	}
	return &record.Schema{Type: s.Type, Items: s.Items, Keys: s.Keys}
}

// needsOption reports whether a field's Protobuf type says less than its schema.
func needsOption(s *record.Schema) bool {
	named := s.Name != "" && (s.Type != record.TypeStruct || strings.HasPrefix(s.Name, "io.debezium.data."))
	return named || isCollection(s) || s.Type == record.TypeInt8 || s.Type == record.TypeInt16 ||
		len(s.Params) > 0 || s.Default != nil
}

// wireSchema returns s with boxes. If describe is set, fields get schemaParam, which protoText writes as an option.
func wireSchema(s *record.Schema, item, describe bool) *record.Schema {
	if needsBox(s, item) {
		return &record.Schema{Type: record.TypeStruct, Optional: !item, Fields: []record.Field{
			{Name: "value", Schema: wireSchema(boxContent(s, item), false, false)},
		}}
	}
	out := *s
	if s.Items != nil {
		out.Items = wireSchema(s.Items, true, false)
	}
	out.Fields = slices.Clone(s.Fields)
	taken := map[string]bool{}
	for i, f := range s.Fields {
		option := describe && needsOption(f.Schema)
		wire := wireSchema(f.Schema, false, describe && !option)
		if option {
			text := string(appendSchema(nil, f.Schema, "", &asIs))
			wire.Params = append(slices.Clip(wire.Params), [2]string{schemaParam, text})
		}
		// Protobuf rejects two names that differ only in case and underscores, such as line1 and line_1.
		folded := strings.ToLower(strings.ReplaceAll(f.Name, "_", ""))
		if taken[folded] {
			f.Name = escapedPrefix + hex.EncodeToString([]byte(restoreName(f.Name)))
		}
		taken[folded], out.Fields[i] = true, record.Field{Name: f.Name, Schema: wire}
	}
	return &out
}

// wireValue converts a value of s into one of its wireSchema.
func wireValue(s, wire *record.Schema, v any, item bool) any {
	if needsBox(s, item) && (item || v != nil) {
		content := wireValue(boxContent(s, item), wire.Fields[0].Schema, v, false)
		return &record.Struct{Schema: wire, Values: []any{content}}
	}
	if st, ok := v.(*record.Struct); ok && st != nil && len(st.Values) == len(s.Fields) {
		out := &record.Struct{Schema: wire, Values: make([]any, len(s.Fields))}
		for i, f := range s.Fields {
			out.Values[i] = wireValue(f.Schema, wire.Fields[i].Schema, st.Values[i], false)
		}
		return out
	}
	if isCollection(s) {
		v, _ = mapItems(v, func(x any) (any, error) { return wireValue(s.Items, wire.Items, x, true), nil })
	}
	return v
}

// mapItems returns a copy of a list or map with converted items. It returns other values unchanged.
func mapItems(v any, convert func(any) (any, error)) (_ any, err error) {
	switch x := v.(type) {
	case []any:
		out := make([]any, len(x))
		for i := 0; i < len(x) && err == nil; i++ {
			out[i], err = convert(x[i])
		}
		return out, err
	case map[string]any:
		out := make(map[string]any, len(x))
		for k := range x {
			if out[k], err = convert(x[k]); err != nil {
				break
			}
		}
		return out, err
	}
	return v, nil
}

// fieldOption returns the text of the option for a field of a wireSchema, or "".
func fieldOption(s *record.Schema) string {
	text := paramOf(s, schemaParam)
	if text == "" {
		return ""
	}
	text = strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) // JSON has no control characters
	return ` [(confluent.field_meta) = {params: [{key: "` + schemaParam + `", value: "` + text + `"}]}]`
}

// declaredSchema returns the schema in a field's option, or nil.
func declaredSchema(fd protoreflect.FieldDescriptor) (*record.Schema, error) {
	var text protoreflect.Value
	for option, meta := range fd.Options().ProtoReflect().Range {
		if option.FullName() == "confluent.field_meta" && option.ParentFile().Path() == metaFile {
			params := meta.Message().Get(option.Message().Fields().ByName("params")).Map()
			text = params.Get(protoreflect.ValueOfString(schemaParam).MapKey())
		}
	}
	if !text.IsValid() {
		return nil, nil
	}
	var j jsonSchema
	if err := unmarshalNumbers([]byte(text.String()), &j); err != nil {
		return nil, err
	}
	return schemaOf(&j)
}

// protoRestorer converts the structs that are read with a message's Protobuf types into those that its options declare.
type protoRestorer struct {
	schema   *record.Schema
	declared []int                  // the fields with an option
	nested   map[int]*protoRestorer // the messages with such fields
}

// newProtoRestorer returns nil if no field has an option. wire is the result of schemaFromProto.
func newProtoRestorer(d protoreflect.MessageDescriptor, wire *record.Schema) (*protoRestorer, error) {
	r := &protoRestorer{schema: new(*wire), nested: map[int]*protoRestorer{}}
	r.schema.Fields = slices.Clone(wire.Fields)
	for i, f := range wire.Fields {
		fd := d.Fields().Get(i)
		switch s, err := declaredSchema(fd); {
		case err != nil:
			return nil, fmt.Errorf("field %s: %s: %w", f.Name, schemaParam, err)
		case s != nil:
			r.schema.Fields[i].Schema, r.declared = s, append(r.declared, i)
		case f.Schema.Type == record.TypeStruct:
			inner, err := newProtoRestorer(fd.Message(), f.Schema)
			if err != nil {
				return nil, err
			}
			if inner != nil {
				r.schema.Fields[i].Schema, r.nested[i] = inner.schema, inner
			}
		}
	}
	if len(r.declared)+len(r.nested) == 0 {
		return nil, nil
	}
	return r, nil
}

// restore converts a struct in place.
func (r *protoRestorer) restore(st *record.Struct) (err error) {
	st.Schema = r.schema
	for _, i := range r.declared {
		f := r.schema.Fields[i]
		if st.Values[i], err = restoreValue(f.Schema, st.Values[i], false); err != nil {
			return fmt.Errorf("field %s: %w", f.Name, err)
		}
	}
	for i, inner := range r.nested {
		if x, ok := st.Values[i].(*record.Struct); ok && err == nil {
			err = inner.restore(x)
		}
	}
	return err
}

var errDeclared = errors.New("its Protobuf type does not match its option " + schemaParam)

// restoreValue is the inverse of wireValue.
func restoreValue(s *record.Schema, v any, item bool) (_ any, err error) {
	st, _ := v.(*record.Struct)
	text, isText := v.(string)
	switch {
	case v == nil:
		return nil, nil
	case needsBox(s, item):
		if st == nil || len(st.Values) != 1 {
			return nil, errDeclared
		}
		return restoreValue(boxContent(s, item), st.Values[0], false)
	case isText && s.Name == record.LogicalDecimal:
		return decimalBytes(text, s.Scale())
	case !hasType(s, v):
		return nil, errDeclared
	case st != nil:
		st.Schema = s
		for i := 0; i < len(s.Fields) && err == nil; i++ {
			st.Values[i], err = restoreValue(s.Fields[i].Schema, st.Values[i], false)
		}
		return st, err
	}
	return mapItems(v, func(x any) (any, error) { return restoreValue(s.Items, x, true) })
}

func hasType(s *record.Schema, v any) bool {
	switch x := v.(type) {
	case bool:
		return s.Type == record.TypeBoolean
	case int64:
		return fits(s.Type, x) || s.Type == record.TypeInt8 && int64(int8(x)) == x
	case float64:
		return s.Type == record.TypeFloat || s.Type == record.TypeDouble
	case string:
		return s.Type == record.TypeString
	case []byte:
		return s.Type == record.TypeBytes
	case []any:
		return s.Type == record.TypeArray
	case map[string]any:
		return s.Type == record.TypeMap
	case *record.Struct:
		return s.Type == record.TypeStruct && len(x.Values) == len(s.Fields)
	}
	return false
}

// decimalBytes reads a decimal as toProto writes it.
func decimalBytes(text string, scale int) ([]byte, error) {
	if text == unavailable {
		return []byte(text), nil
	}
	if whole, fraction, _ := strings.Cut(text, "."); len(fraction) == scale && len(text) <= 2*scaleMax {
		if n, ok := new(big.Int).SetString(whole+fraction, 10); ok {
			return twosComplement(n), nil
		}
	}
	return unscaledOf(text, scale)
}
