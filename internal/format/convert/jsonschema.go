package convert

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	validator "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/registry"
)

const failInvalid = "json.fail.invalid.schema"

// jsonSchemaKeys declares the settings that the json-schema converter has in addition to those of RegistrySpec.
func jsonSchemaKeys() []configdef.Key {
	return []configdef.Key{
		{
			Name: failInvalid, Type: configdef.Boolean, Default: "false",
			Doc: "Whether a message that breaks a rule of its schema, such as a minimum, is a record error. A value of the wrong type always is one.",
		},
		{
			Name: optDecimal, Type: configdef.String, Default: "BASE64", OneOf: []string{"BASE64", "NUMERIC"},
			Doc: "How the converter writes decimals. BASE64: as text, which the schema's type number does not allow. NUMERIC: as a JSON number. It reads both.",
		},
		{
			Name: "use.optional.for.nonrequired", Type: configdef.Boolean, Default: "true", Hidden: true,
			Doc: "Accepted for existing configs. A property that is not required may always be missing.",
		},
	}
}

// jsonSchemaCoder reads and writes JSON whose JSON Schema is in a registry.
type jsonSchemaCoder struct {
	reg      *registered
	options  connectOptions
	validate bool
	ids      map[written]int
	byID     map[int]*jsonSchemaOfID
}

type jsonSchemaOfID struct {
	schema *record.Schema
	rules  *validator.Schema // nil: messages are not validated
}

func newJSONSchema(r *registered, v configdef.Values) coder {
	return &jsonSchemaCoder{
		reg: r, options: connectOptions{numeric: v.String(optDecimal) == "NUMERIC"}, validate: v.Bool(failInvalid),
		ids: map[written]int{}, byID: map[int]*jsonSchemaOfID{},
	}
}

func (c *jsonSchemaCoder) append(dst []byte, topic string, v any) ([]byte, bool, error) {
	if record.IsNull(v) {
		return dst, false, nil
	}
	s, x := typedOf(v)
	if s == nil {
		return dst, false, errSchemaless
	}
	id, err := c.id(topic, s)
	if err != nil {
		return dst, false, err
	}
	out := appendID(dst, id)
	body := len(out)
	out = appendTyped(out, s, x, &c.options)
	if c.validate {
		if _, _, err := c.parse(id, out[body:]); err != nil {
			return dst, false, err
		}
	}
	return out, true, nil
}

// id returns the id under which values of a schema are written to a topic.
func (c *jsonSchemaCoder) id(topic string, s *record.Schema) (int, error) {
	k := written{topic, s}
	if id, ok := c.ids[k]; ok {
		return id, nil
	}
	subject, err := c.reg.subject(topic, s.Name)
	if err != nil {
		return 0, err
	}
	id, _, err := c.reg.id(subject, registry.Schema{Type: "JSON", Text: string(appendJSONSchema(nil, s, -1, &c.options))})
	if err != nil {
		return 0, err
	}
	if len(c.ids) >= cacheMax {
		clear(c.ids)
	}
	c.ids[k] = id
	return id, nil
}

func (c *jsonSchemaCoder) read(b []byte) (any, error) {
	if b == nil {
		return nil, nil
	}
	id, body, err := cutID(b)
	if err != nil {
		return nil, err
	}
	s, v, err := c.parse(id, body)
	if err != nil {
		return nil, err
	}
	out, err := readBySchema(s, v)
	if err != nil {
		return nil, fmt.Errorf("the message does not match its JSON Schema %d: %w", id, err)
	}
	return out, nil
}

// parse returns the schema of an id and the parsed message, which it validates if the settings say so.
func (c *jsonSchemaCoder) parse(id int, body []byte) (*record.Schema, any, error) {
	known, err := c.schema(id)
	if err != nil {
		return nil, nil, err
	}
	v, err := validator.UnmarshalJSON(bytes.NewReader(body))
	if err == nil && known.rules != nil {
		err = known.rules.Validate(v)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("the message does not match its JSON Schema %d: %w", id, err)
	}
	return known.schema, v, nil
}

func (c *jsonSchemaCoder) schema(id int) (*jsonSchemaOfID, error) {
	if known := c.byID[id]; known != nil {
		return known, nil
	}
	text, err := c.reg.schema(id, "JSON")
	if err != nil {
		return nil, err
	}
	known := &jsonSchemaOfID{}
	if known.schema, err = schemaFromJSONSchema([]byte(text)); err == nil && c.validate {
		known.rules, err = compileJSONSchema(text)
	}
	if err != nil {
		return nil, fmt.Errorf("schema %d: %w", id, err)
	}
	if len(c.byID) >= cacheMax {
		clear(c.byID)
	}
	c.byID[id] = known
	return known, nil
}

func compileJSONSchema(text string) (*validator.Schema, error) {
	const url = "registry:///schema.json"
	c := validator.NewCompiler()
	c.DefaultDraft(validator.Draft7)
	c.UseLoader(validator.SchemeURLLoader{}) // a schema must not make the worker read files
	doc, err := validator.UnmarshalJSON(strings.NewReader(text))
	if err == nil {
		err = c.AddResource(url, doc)
	}
	if err != nil {
		return nil, err
	}
	return c.Compile(url)
}

// errUndeclared means that an object has a property that its schema does not name.
var errUndeclared = errors.New("the schema lacks a property")

// readBySchema makes a record's key or value of parsed JSON. JSON Schema allows properties that it does not name. So
// that none is lost, such an object becomes a map in which only the declared properties have types.
func readBySchema(s *record.Schema, v any) (any, error) {
	if s.Name == jsonName {
		return v, nil
	}
	out, err := readProperty(s, v)
	if object, ok := v.(map[string]any); ok && errors.Is(err, errUndeclared) {
		for _, f := range s.Fields {
			x, err := readProperty(f.Schema, property(object, f))
			if err == nil {
				object[f.Name] = &record.Typed{Schema: f.Schema, Value: x}
			} else if !errors.Is(err, errUndeclared) {
				return nil, fmt.Errorf("property %s: %w", f.Name, err)
			}
		}
	}
	switch {
	case errors.Is(err, errUndeclared):
		return v, nil
	case err != nil || out == nil || s.Type == record.TypeStruct:
		return out, err
	}
	return &record.Typed{Schema: s, Value: out}, nil
}

// property returns a field's value, or the default if the object lacks it.
func property(object map[string]any, f record.Field) any {
	v, found := object[f.Name]
	if !found && f.Schema.Default != nil {
		return typedDefault{f.Schema.Default}
	}
	return v
}

// typedDefault is a value that needs no conversion.
type typedDefault struct{ value any }

// readProperty is readValue for the schemas of schemaFromJSONSchema.
func readProperty(s *record.Schema, v any) (_ any, err error) {
	switch x := v.(type) {
	case typedDefault:
		return x.value, nil
	case string:
		if s.Name == jsonName && s.Version == 0 {
			return string(appendJSONString(nil, x)), nil
		}
	case []any:
		if s.Type == record.TypeArray {
			out := make([]any, len(x))
			for i := 0; i < len(x) && err == nil; i++ {
				out[i], err = readProperty(s.Items, x[i])
			}
			return out, err
		}
	case map[string]any:
		if s.Type == record.TypeStruct || s.Type == record.TypeMap {
			return readProperties(s, x)
		}
	}
	if _, text := v.(string); s.Name == jsonName && v != nil && !text {
		return string(appendAny(nil, v)), nil
	}
	return readValue(s, wholeNumber(s, v), false)
}

func readProperties(s *record.Schema, object map[string]any) (_ any, err error) {
	if s.Type == record.TypeMap {
		out := make(map[string]any, len(object))
		for name, v := range object {
			if out[name], err = readProperty(s.Items, v); err != nil {
				return nil, fmt.Errorf("property %s: %w", name, err)
			}
		}
		return out, nil
	}
	out, declared := &record.Struct{Schema: s, Values: make([]any, len(s.Fields))}, 0
	for i, f := range s.Fields {
		if _, found := object[f.Name]; found {
			declared++
		}
		if out.Values[i], err = readProperty(f.Schema, property(object, f)); err != nil {
			return nil, fmt.Errorf("property %s: %w", f.Name, err)
		}
	}
	if declared < len(object) {
		return nil, errUndeclared
	}
	return out, nil
}
