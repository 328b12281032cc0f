package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
)

const fileHelp = "Connector file: .json, .yaml or .properties; - reads JSON from standard input."

// definition is a connector as a file or the arguments describe it.
type definition struct {
	name   string
	config map[string]string
	state  string // initial_state
}

// readDefinition reads a connector from a file and key=value arguments.
func readDefinition(in io.Reader, file string, args []string) (d definition, err error) {
	d.config = map[string]string{}
	if file != "" {
		var b []byte
		if file == "-" {
			b, err = io.ReadAll(in)
		} else {
			b, err = os.ReadFile(file)
		}
		if err != nil {
			return d, fault.New(fault.Invalid, "cannot read %s: %v", file, err)
		}
		if d, err = parseDefinition(file, b); err != nil {
			return d, err
		}
		// The cluster takes blanks off a name; with them a connector would not be found again.
		d.name = strings.TrimSpace(d.name)
		if in, ok := d.config["name"]; ok {
			d.config["name"] = strings.TrimSpace(in)
		}
	}
	named := false
	for _, a := range args {
		k, v, ok := strings.Cut(a, "=")
		switch {
		case ok:
			d.config[k] = v
		case !named:
			d.name, named = a, true
		default:
			return d, fault.New(fault.Invalid, "argument %q is not key=value", a)
		}
	}
	if d.name == "" {
		d.name = d.config["name"]
	}
	return d, nil
}

// parseDefinition reads a connector in the format that the file's name tells: {"name", "config", "initial_state"} as Kafka Connect
// takes them, or a flat config that may have its name in it.
func parseDefinition(file string, b []byte) (d definition, err error) {
	var raw map[string]any
	// Windows' editors write a byte order mark, and its PowerShell writes UTF-16.
	if b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b); err != nil {
		return d, fault.New(fault.Invalid, "cannot read %s: %v", file, err)
	}
	switch strings.ToLower(filepath.Ext(file)) {
	case ".properties":
		var odd int
		if d.config, odd = config.Properties(string(b)); odd > 0 {
			return d, fault.New(fault.Invalid, "%s: line %d is not key=value", file, odd)
		}
		for key, value := range d.config { // comments may be in any encoding
			if !utf8.ValidString(key) || !utf8.ValidString(value) {
				return d, fault.New(fault.Invalid, "%s: %q is not valid UTF-8: save the file in that encoding", file, key)
			}
		}
		d.name = d.config["name"]
		return d, nil
	case ".yaml", ".yml":
		if raw, err = decodeYAML(b); err != nil {
			return d, fault.New(fault.Invalid, "%s is not a YAML mapping: %v", file, err)
		}
	default:
		if !utf8.Valid(b) { // the decoder would replace such bytes without an error
			return d, fault.New(fault.Invalid, "%s is not valid UTF-8: save the file in that encoding", file)
		}
		dec := json.NewDecoder(bytes.NewReader(b))
		dec.UseNumber()
		if err := dec.Decode(&raw); err != nil {
			return d, fault.New(fault.Invalid, "%s is not a JSON object: %v", file, err)
		}
		if _, err := dec.Token(); !errors.Is(err, io.EOF) {
			return d, fault.New(fault.Invalid, "%s has extra text after its JSON object, but a file must have only one connector", file)
		}
	}
	if inner, ok := raw["config"].(map[string]any); ok {
		for k, v := range raw {
			switch k {
			case "name", "initial_state":
				if _, ok := v.(string); !ok {
					return d, fault.New(fault.Invalid, "%s: %s must be text", file, k)
				}
			case "config", "tasks", "type": // the last two are what GET adds
			default:
				return d, fault.New(fault.Invalid, "%s: unknown field %q beside config; only name and initial_state are allowed", file, k)
			}
		}
		d.name, _ = raw["name"].(string)
		state, _ := raw["initial_state"].(string)
		d.state = strings.ToUpper(state) // as REST takes it
		raw = inner
	}
	d.config = make(map[string]string, len(raw))
	for k, v := range raw {
		switch v.(type) {
		case map[string]any, []any, nil:
			return d, fault.New(fault.Invalid, "%s: the value of %q must be text, a number or a boolean", file, k)
		}
		d.config[k] = fmt.Sprint(v)
	}
	if d.name == "" {
		d.name = d.config["name"]
	}
	return d, nil
}

// decodeYAML keeps scalars as they are written: 0012, 1e3 and on are texts in a connector's config.
func decodeYAML(b []byte) (map[string]any, error) {
	var nodes map[string]yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(b))
	if err := dec.Decode(&nodes); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	var more yaml.Node
	if err := dec.Decode(&more); !errors.Is(err, io.EOF) {
		return nil, errors.New("the file has a second document after ---, but a file must have only one connector")
	}
	out := make(map[string]any, len(nodes))
	for k, n := range nodes {
		v, err := yamlValue(&n)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", k, err)
		}
		out[k] = v
	}
	return out, nil
}

func yamlValue(n *yaml.Node) (any, error) {
	switch n.Kind {
	case yaml.AliasNode:
		return yamlValue(n.Alias)
	case yaml.MappingNode:
		var nodes map[string]yaml.Node
		if err := n.Decode(&nodes); err != nil {
			return nil, err
		}
		out := make(map[string]any, len(nodes))
		for k, inner := range nodes {
			v, err := yamlValue(&inner)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", k, err)
			}
			out[k] = v
		}
		return out, nil
	case yaml.ScalarNode:
		if n.ShortTag() != "!!null" {
			return n.Value, nil
		}
		return nil, nil
	case yaml.DocumentNode, yaml.SequenceNode:
	}
	return []any{}, nil // no value of a config: the caller says so
}
