package definition

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
)

// FileBytesMax is the largest size of a pipeline's file.
const FileBytesMax = 1 << 20

var topLevelKey = regexp.MustCompile(`(?m)^(pipeline|sources|targets):`)

// jsonEscape matches an escaped surrogate pair or slash, which the YAML library rejects, or an escaped backslash.
var jsonEscape = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|\\[/\\]`)

// asYAML replaces the escapes that only JSON has. It keeps the lines, and returns other text unchanged.
func asYAML(text []byte) []byte {
	if !json.Valid(text) {
		return text
	}
	return jsonEscape.ReplaceAllFunc(text, func(escape []byte) []byte {
		var s string
		if json.Unmarshal(fmt.Appendf(nil, `"%s"`, escape), &s) != nil || s == `\` {
			return escape
		}
		return []byte(s)
	})
}

// IsFile reports whether YAML or JSON is meant as a pipeline and not as a connector. The text may be invalid.
func IsFile(text []byte) bool {
	var keys map[string]yaml.Node
	if yaml.Unmarshal(asYAML(text), &keys) != nil {
		return topLevelKey.Match(text)
	}
	has := func(key string) bool { return keys[key].Kind != 0 }
	// MongoDB's own connector has a config key "pipeline".
	return !has("connector.class") && (has("pipeline") || has("sources") || has("targets"))
}

// ParseFile reads and validates a spec in YAML or JSON. Its errors name the line, and quote no secrets.
func ParseFile(text []byte) (api.PipelineSpec, error) {
	spec, err := parseSpec(text)
	if at := noBreakSpace.FindIndex(text); err != nil && at != nil {
		err = fmt.Errorf("%w; line %d has a no-break space (U+00A0): replace it with an ordinary space",
			err, 1+bytes.Count(text[:at[0]], []byte("\n")))
	}
	return spec, err
}

// noBreakSpace matches that character in the indentation or after a key. Text from web pages has it.
var noBreakSpace = regexp.MustCompile(`(?m)^(?:[ -]*[\w.]*|[^#\n]*\w: *)\x{a0}`)

func parseSpec(text []byte) (spec api.PipelineSpec, err error) {
	root, err := ParseDocument(text)
	if err != nil {
		return spec, err
	}
	w := Walker{Lines: map[string]int{"": root.Line}, Visited: map[Visit]bool{}}
	if err = w.Check(root, reflect.TypeFor[api.PipelineSpec](), ""); err == nil {
		if err := root.Decode(&spec); err != nil {
			return spec, yamlError(err)
		}
		err = Validate(spec)
	}
	if field, ok := errors.AsType[*fieldError](err); ok {
		return spec, fmt.Errorf("line %d: %w", w.LineOf(field.path), err)
	}
	return spec, err
}

// ParseDocument parses a file into a YAML tree.
func ParseDocument(text []byte) (root *yaml.Node, err error) {
	if len(text) > FileBytesMax {
		return nil, fmt.Errorf("the file is larger than %d bytes", FileBytesMax)
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(asYAML(text))); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF) && root == nil:
			return nil, errors.New("the file is empty; it needs pipeline, sources and targets")
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, yamlError(err)
		case document.Content[0].ShortTag() == "!!null":
		case root != nil:
			return nil, fmt.Errorf("line %d: a second document begins, but a file has only one pipeline", document.Line)
		default:
			root = document.Content[0]
		}
	}
}

func yamlError(err error) error {
	message := strings.TrimPrefix(strings.TrimPrefix(err.Error(), "yaml: "), "unmarshal errors:\n  ")
	if strings.Contains(message, "unknown anchor") { // the "anchor" may be a password
		return errors.New("a value begins with *, which is an alias in YAML: put it in quotes")
	}
	if strings.Contains(message, "cannot start any token") || strings.Contains(message, "tab character") {
		message += "; indent with spaces, remove Markdown's ``` lines, and quote values that begin with @ or %"
	}
	if strings.Contains(message, "expected") || strings.Contains(message, "not allowed") {
		message += `; check the indentation, and quote values that contain *, {, [ or ": "`
	}
	return errors.New(message)
}

// Walker compares a document with the spec's types. The YAML library's own errors quote values and name Go types.
type Walker struct {
	Lines   map[string]int // by the path of a field
	Visited map[Visit]bool // aliases can repeat a node, or form a cycle
}

// Visit identifies a node that a Walker has checked as one type.
type Visit struct {
	node *yaml.Node
	as   reflect.Type
}

// LineOf returns the line of a field, or of its nearest parent if the field is missing.
func (w Walker) LineOf(path string) int {
	for path != "" && w.Lines[path] == 0 {
		path = path[:max(strings.LastIndexAny(path, ".["), 0)]
	}
	return w.Lines[path]
}

// Check verifies that a node has the fields and kinds of values of a type.
func (w Walker) Check(n *yaml.Node, t reflect.Type, path string) error {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if w.Visited[Visit{n, t}] {
		return nil
	}
	w.Visited[Visit{n, t}] = true
	if n.ShortTag() == "!!null" {
		if n.Value == "null" && t.Kind() == reflect.String && strings.HasSuffix(path, ".missing") {
			return nil // a join's default has this name
		}
		return invalid(path, "the value is missing")
	}
	if !strings.HasPrefix(n.ShortTag(), "!!") {
		return invalid(path, "the value begins with !, which is a tag in YAML: put it in quotes")
	}
	switch t.Kind() {
	case reflect.Pointer:
		return w.Check(n, t.Elem(), path)
	case reflect.Struct, reflect.Map:
		return w.checkMapping(n, t, path)
	case reflect.Slice:
		if n.Kind != yaml.SequenceNode {
			return invalid(path, "the value must be a list: write [a, b], or begin each entry with -")
		}
		for i, entry := range n.Content {
			w.Lines[Item(path, i)] = entry.Line
			if err := w.Check(entry, t.Elem(), Item(path, i)); err != nil {
				return err
			}
		}
	default:
		if n.Kind != yaml.ScalarNode || n.Decode(reflect.New(t).Interface()) != nil {
			return invalid(path, "the value must be %s", scalarNames[t.Kind().String()])
		}
	}
	return nil
}

var scalarNames = map[string]string{
	"string": "text: put it in quotes", "bool": "true or false",
	"int": "a number without quotes", "int64": "a number without quotes",
}

func (w Walker) checkMapping(n *yaml.Node, t reflect.Type, path string) error {
	names, types := FieldsOf(t)
	if n.Kind != yaml.MappingNode && len(names) > 0 {
		return invalid(path, "the value must have the form key: value, with the keys %s", strings.Join(names, ", "))
	} else if n.Kind != yaml.MappingNode {
		return invalid(path, "the value must have the form key: value")
	}
	for i := 0; i < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Kind != yaml.ScalarNode || strings.ContainsAny(key.Value, ":=") {
			return fmt.Errorf("line %d: the key is invalid: write key: value, with a space after the colon", key.Line)
		}
		child, childType := strings.TrimPrefix(path+"."+key.Value, "."), types[key.Value]
		w.Lines[child] = key.Line
		switch {
		case key.ShortTag() == "!!merge":
			child, childType = path, t
		case t.Kind() == reflect.Map:
			childType = t.Elem()
		case childType == nil:
			return invalid(child, "unknown key; %s", suggest(key.Value, names))
		}
		if err := w.Check(value, childType, child); err != nil {
			return err
		}
	}
	return nil
}

// FieldsOf returns the keys of a struct in the file, and their types.
func FieldsOf(t reflect.Type) (names []string, types map[string]reflect.Type) {
	if t.Kind() != reflect.Struct {
		return nil, nil
	}
	types = map[string]reflect.Type{}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		names, types[name] = append(names, name), f.Type
	}
	return names, types
}

// suggest names the valid word that is closest to a wrong one, or else all valid words.
func suggest(wrong string, valid []string) string {
	if near := configdef.Nearest(wrong, valid); near != "" {
		return fmt.Sprintf("did you mean %s?", near)
	}
	return "use one of " + strings.Join(valid, ", ")
}
