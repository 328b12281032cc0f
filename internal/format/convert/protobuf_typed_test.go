package convert

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// throughTypedProtobuf writes a struct with logical types, and reads it with the default settings.
func throughTypedProtobuf(t *testing.T, url string, v any) *record.Struct {
	t.Helper()
	e, err := NewEncoder(Config{
		Value: Protobuf, ValueOptions: map[string]string{registryURL: url, ExactSchemas: "true"},
	})
	if err != nil {
		t.Fatal(err)
	}
	b, _, err := e.Value(nil, testkit.UniqueName("typed"), v)
	if err != nil {
		t.Fatal(err)
	}
	_, d := registryPair(t, Protobuf, url)
	out, err := d.Decode(nil, kafka.Fetched{Value: b})
	if err != nil {
		t.Fatal(err)
	}
	return out[0].Value.(*record.Struct)
}

func checkTypedProtobuf(t *testing.T, url string) {
	t.Helper()
	const ints = `"type":"array","optional":true,"items":{"type":"int16","optional":true}`
	v, err := (&Decoder{}).typed(&asIs, []byte(`{"type":"struct","name":"R","fields":[
		{"field":"none",`+ints+`}, {"field":"empty",`+ints+`}, {"field":"holes",`+ints+`},
		{"field":"grid","type":"array","items":{`+ints+`}},
		{"field":"dict","type":"map","optional":true,"keys":{"type":"string"},"values":{`+ints+`}},
		{"field":"line1","type":"string","optional":true,"default":"\"é\\\n'😀"}, {"field":"line_1","type":"int8"},
		{"field":"price","type":"bytes","name":"`+record.LogicalDecimal+`","parameters":{"scale":"2"}}]}`),
		[]byte(`{"empty":[],"holes":[0,null],"grid":[[1],null,[]],"dict":{"a":null},"line_1":-1,"price":-0.05}`))
	if err != nil {
		t.Fatal(err)
	}
	text := func(st *record.Struct) string { return string(appendAny(opening(st.Schema, &asIs), st)) }
	if got, want := text(throughTypedProtobuf(t, url, v)), text(v.(*record.Struct)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestTypedProtobuf(t *testing.T) {
	t.Parallel()
	url := testkit.Registry(t, "", "").URL
	checkTypedProtobuf(t, url)
	rapid.Check(t, func(rt *rapid.T) {
		st := anyStruct(rt, 2, "r")
		got := throughTypedProtobuf(t, url, st)
		numeric := &connectOptions{numeric: true}
		if got, want := appendStruct(nil, got, numeric), appendStruct(nil, st, numeric); string(got) != string(want) {
			rt.Fatalf("got  %s\nwant %s", got, want)
		}
	})
}

func TestTypedProtobufInRealRegistry(t *testing.T) {
	t.Parallel()
	checkTypedProtobuf(t, testkit.RealRegistry(t))
}

func TestProtobufOptionThatContradictsItsField(t *testing.T) {
	t.Parallel()
	r := testkit.Registry(t, "", "")
	_, d := registryPair(t, Protobuf, r.URL)
	for _, declared := range []string{
		`{`, `{"type":"string"}`, `{"type":"struct"}`, `{"type":"array","optional":true,"items":{"type":"int8"}}`,
	} {
		option := fieldOption(&record.Schema{Params: [][2]string{{schemaParam, declared}}})
		id := r.Put("p", "PROTOBUF", `syntax = "proto3"; import "`+metaFile+`"; message M { int32 a = 1`+option+`; }`)
		_, err := d.Decode(nil, kafka.Fetched{Value: append(appendID(nil, id), 0, 8, 1)})
		if err == nil || !strings.Contains(err.Error(), schemaParam) {
			t.Errorf("%s: %v", declared, err)
		}
	}
}
