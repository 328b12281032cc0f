package convert

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// Simple is the converter of headers unless a config says otherwise: text, as Kafka Connect's SimpleHeaderConverter writes it.
const Simple = "simple"

const simpleClass = "org.apache.kafka.connect.storage.SimpleHeaderConverter"

var headerOptions = options(headerKey + ".")

// HeaderNames lists the converters of headers.
func HeaderNames() []string {
	return []string{Simple, String, JSON, Bytes, Boolean, Short, Integer, Long, Float, Double}
}

// HeaderClasses lists the class names of the converters of headers, sorted.
func HeaderClasses() []string {
	out := []string{simpleClass}
	for class, name := range aliases {
		if strings.Contains(class, ".") && slices.Contains(HeaderNames(), name) {
			out = append(out, class)
		}
	}
	slices.Sort(out)
	return out
}

// readHeader reads the converter of headers and its settings.
func (s *settings) readHeader(c Config) (problems []configdef.Problem) {
	s.header = Simple
	switch name, alias := c.Header, aliases[c.Header]; {
	case name == "" || name == simpleClass || name == "SimpleHeaderConverter":
	case slices.Contains(HeaderNames(), name):
		s.header = name
	case slices.Contains(HeaderNames(), alias):
		s.header = alias
	default:
		cause := fmt.Sprintf("unknown converter of headers; known are %s, and the matching Java classes of Kafka Connect.",
			strings.Join(HeaderNames(), ", "))
		if near := configdef.Nearest(name, append(HeaderNames(), HeaderClasses()...)); near != "" {
			cause += fmt.Sprintf(" Did you mean %q?", near)
		}
		problems = append(problems, configdef.Invalid(headerKey, name, cause))
	}
	v, more := parseOptions(headerOptions, headerKey+".", c.HeaderOptions)
	problems = append(problems, more...)
	if s.header == JSON {
		s.headerJSON.schemas = c.Header != JSON // given by Kafka Connect's class
		problems = append(problems, s.headerJSON.read(v, headerKey+".", JSON, c.Header)...)
		s.headerJSON.given = true
	}
	return problems
}

// Header appends a header's value; false means null. Bytes without a type are written as they are.
func (e *Encoder) Header(dst []byte, topic string, h *record.Header) ([]byte, bool, error) {
	text := e.s.header == Simple || e.s.header == String
	switch {
	case h.Row != nil && (text || e.s.header == JSON):
		return e.key(dst, topic, h.Row, e.s.headerJSON.schemas)
	case h.Row != nil:
		return dst, false, fmt.Errorf("the %s converter cannot write a key", e.s.header)
	case h.Typed == nil || e.s.header == Simple:
		return append(dst, h.Value...), h.Value != nil, nil
	case e.s.header == Bytes && h.Typed.Value != nil:
		if b, ok := h.Typed.Value.([]byte); ok {
			return append(dst, b...), true, nil
		}
		return dst, false, fmt.Errorf("the bytes converter cannot write a %T", h.Typed.Value)
	}
	return e.plain(dst, e.s.header, &e.s.headerJSON, h.Typed)
}

// snapshotHeader is what our own sources mark rows of a snapshot by, whatever the converter.
const snapshotHeader = "snapshot"

// header returns the text of a header's value, or the bytes where the converter leaves them.
func (d *Decoder) header(key string, b []byte) ([]byte, error) {
	if b == nil || key == snapshotHeader {
		return b, nil
	}
	var v any
	var err error
	switch d.s.header {
	case Simple, String, Bytes:
		return b, nil
	case JSON:
		v, err = d.connectJSON(&d.s.headerJSON, b)
	default:
		v, err = decodePlain(d.s.header, b)
	}
	if err != nil {
		return nil, err
	}
	var schema *record.Schema
	switch x := v.(type) {
	case *record.Struct:
		schema = x.Schema
	case *record.Typed:
		schema, v = x.Schema, x.Value
	}
	switch x := v.(type) {
	case nil:
		return nil, nil
	case string:
		return []byte(x), nil
	}
	if schema != nil {
		return appendTyped(nil, schema, v, &connectOptions{numeric: true}), nil
	}
	return json.Marshal(v)
}
