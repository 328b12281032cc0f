package convert

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// What headers' converters write is what Kafka Connect 4.1's classes wrote for the same values; - is null, ! an error.
func TestHeaderConverters(t *testing.T) {
	t.Parallel()
	const storage, converters = "org.apache.kafka.connect.storage.", "org.apache.kafka.connect.converters."
	const jsonClass = "org.apache.kafka.connect.json.JsonConverter"
	typed := func(kind record.Type, v any) record.Header {
		return record.Header{Key: "h", Value: fmt.Append([]byte{}, v), Typed: &record.Typed{Schema: &record.Schema{Type: kind}, Value: v}}
	}
	text, small, yes, untyped := typed(record.TypeString, "x y"), typed(record.TypeInt8, int64(7)), typed(record.TypeBoolean, true), record.Header{Value: []byte{0, 255}}
	for _, x := range []struct {
		class, schemas string
		h              record.Header
		want           string
	}{
		{"", "", text, "x y"},
		{"", "", small, "7"},
		{"", "", typed(record.TypeString, ""), ""},
		{storage + "SimpleHeaderConverter", "true", yes, "true"},
		{storage + "StringConverter", "", small, "7"},
		{jsonClass, "", text, `{"schema":{"type":"string","optional":false},"payload":"x y"}`},
		{jsonClass, "", small, `{"schema":{"type":"int8","optional":false},"payload":7}`},
		{jsonClass, "", yes, `{"schema":{"type":"boolean","optional":false},"payload":true}`},
		{jsonClass, "false", text, `"x y"`},
		{"json", "", small, `7`},
		{"json", "true", small, `{"schema":{"type":"int8","optional":false},"payload":7}`},
		{converters + "ByteArrayConverter", "", text, "!"},
		{converters + "ByteArrayConverter", "", typed(record.TypeBytes, []byte{1, 2}), "\x01\x02"},
		{converters + "IntegerConverter", "", small, "\x00\x00\x00\x07"},
		{converters + "IntegerConverter", "", text, "!"},
		{converters + "BooleanConverter", "", text, "!"},
		{jsonClass, "", untyped, "\x00\xff"},
		{"integer", "", untyped, "\x00\xff"},
		{"", "", record.Header{Typed: &record.Typed{}}, "-"},
		{"json", "", record.Header{Typed: &record.Typed{}}, "-"},
		{"bytes", "", record.Header{Typed: &record.Typed{}}, "-"},
	} {
		c := Config{Header: x.class}
		if x.schemas != "" {
			c.HeaderOptions = map[string]string{"schemas.enable": x.schemas}
		}
		e, err := NewEncoder(c)
		if err != nil {
			t.Fatal(err)
		}
		b, ok, err := e.Header(nil, "t", &x.h)
		got := string(b)
		switch {
		case err != nil:
			got = "!"
		case !ok:
			got = "-"
		}
		if got != x.want {
			t.Errorf("%s schemas.enable=%s: %q (%v), want %q", x.class, x.schemas, got, err, x.want)
		}
		if got == "!" || got == "-" || x.h.Typed == nil || x.class == "" || strings.Contains(x.class, "ByteArray") {
			continue
		}
		d, err := NewDecoder(c)
		if err != nil {
			t.Fatal(err)
		}
		if back, err := d.header("h", b); err != nil || string(back) != string(x.h.Value) {
			t.Errorf("%s reads %q as %q (%v), want %q", x.class, b, back, err, x.h.Value)
		}
	}
}

// A header that its converter can't read is an error of the record; the mark of a snapshot's rows has none.
func TestUnreadableHeader(t *testing.T) {
	t.Parallel()
	d, err := NewDecoder(Config{Value: String, Header: Integer})
	if err != nil {
		t.Fatal(err)
	}
	m := kafka.Fetched{Headers: []kafka.Header{{Key: "snapshot", Value: []byte("true")}, {Key: "n", Value: []byte{0, 0, 1, 0}}, {Key: "none"}}}
	out, err := d.Decode(nil, m)
	if err != nil || string(out[0].Headers[1].Value) != "256" || out[0].Headers[2].Value != nil {
		t.Errorf("%+v %v", out, err)
	}
	m.Headers = append(m.Headers, kafka.Header{Key: "odd", Value: []byte("abc")})
	if _, err := d.Decode(nil, m); err == nil || !strings.Contains(err.Error(), "header odd: ") {
		t.Errorf("no good error: %v", err)
	}
}

func TestRefusedHeaderConverters(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		class, option, key, says string
	}{
		{"org.apache.kafka.connect.storage.SimpelHeaderConverter", "", "header.converter", `Did you mean "org.apache.kafka.connect.storage.SimpleHeaderConverter"?`},
		{"no.Such", "", "header.converter", "known are simple, string, json"},
		{"canal-json", "", "header.converter", "unknown converter of headers"},
		{"io.confluent.connect.avro.AvroConverter", "", "header.converter", "unknown converter of headers"},
		{"json", "schemas.enabel", "header.converter.schemas.enabel", `Did you mean "header.converter.schemas.enable"?`},
	} {
		c := Config{Header: x.class}
		if x.option != "" {
			c.HeaderOptions = map[string]string{x.option: "true"}
		}
		if p := Check(c); len(p) != 1 || p[0].Key != x.key || !strings.Contains(p[0].Message, x.says) {
			t.Errorf("%s: %+v", x.class, p)
		}
	}
}
