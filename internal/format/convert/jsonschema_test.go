package convert

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// A validator accepts the messages for their schema, and a reader gets the same values back.
func TestJSONSchemaRoundTrip(t *testing.T) {
	t.Parallel()
	for _, options := range [][]string{nil, {"decimal.format=NUMERIC", failInvalid + "=true"}} {
		r := testkit.Registry(t, "", "")
		e, d := registryPair(t, "io.confluent.connect.json.JsonSchemaConverter", r.URL, options...)
		b, _, err := e.Value(nil, "users", user())
		if err != nil {
			t.Fatal(err)
		}
		out, err := d.Decode(nil, kafka.Fetched{Value: b})
		if err != nil {
			t.Fatal(err)
		}
		want := user()
		want.Schema.Optional = true
		for _, f := range want.Schema.Fields {
			f.Schema.Optional = true
		}
		if diff := cmp.Diff(want, out[0].Value); diff != "" {
			t.Errorf("%v (-want +got):\n%s\n%s", options, diff, r.Schema("users-value"))
		}
	}
}

// orderSchema is in the style of pydantic and of schemas that people write.
const orderSchema = `{"title":"Order","type":"object","required":["id"],"properties":{
	"id":{"type":"integer","title":"Id","minimum":1},
	"at":{"anyOf":[{"type":"string","format":"date-time"},{"type":"null"}]},
	"paid":{"type":["boolean","null"]}, "state":{"enum":["new","old"],"default":"new"},
	"either":{"type":["string","number"]}, "next":{"$ref":"#"}, "to":{"$ref":"#/$defs/Address"},
	"tags":{"type":"array","items":{"type":"string"}}},
	"$defs":{"Address":{"type":"object","properties":{"city":{"type":"string"}}}}}`

func TestJSONSchemaOfOthers(t *testing.T) {
	t.Parallel()
	r := testkit.Registry(t, "", "")
	id := r.Put("orders-value", "JSON", orderSchema)
	_, d := registryPair(t, JSONSchema, r.URL, failInvalid+"=true")
	for message, want := range map[string]string{
		`{"id":1.0,"at":"2024-02-29T11:00:00+01:00","paid":true,"either":"a","tags":["x"],"to":{"city":"Ulm"}}`: `at=` +
			instantType + `:2024-02-29 10:00:00.000000 either=json:"a" id=bigint:1 paid=boolean:true ` +
			`state=longtext:new tags=longtext[]:["x"] to=json:{"city":"Ulm"}`,
		`{"id":2,"state":"old","either":1.50,"next":{"id":3}}`: `either=json:1.50 id=bigint:2 next=json:{"id":3} state=longtext:old`,
		`{"id":4,"more":5,"to":{"zip":"1"}}`:                   `id=bigint:4 more=bigint:5 state=longtext:new to=json:{"zip":"1"}`,
		`{"id":0}`:                                             "minimum",
		`{"id":1} x`:                                           "does not match",
	} {
		out, err := d.Decode(nil, kafka.Fetched{Value: append(appendID(nil, id), message...)})
		if err == nil {
			err = (&Folder{Rows: true}).Fold(&out[0])
		}
		if err != nil {
			if strings.Contains(want, "=") || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", message, err)
			}
			continue
		}
		var got []string
		c := out[0].Value.(*record.ChangeEvent)
		for i, column := range c.Table.Columns {
			if text, ok := Shown(&column, c.After[i]); ok {
				got = append(got, column.Name+"="+column.Type+":"+text)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s:\ngot  %s\nwant %s", message, strings.Join(got, " "), want)
		}
	}
}

func FuzzJSONSchema(f *testing.F) {
	f.Add(orderSchema, `{"id":1,"at":"2024-02-29T11:00:00Z","tags":["x"],"to":{"city":"Ulm","zip":1},"either":[]}`)
	f.Add(string(appendJSONSchema(nil, user().Schema, -1, &asIs)), `{"id":1,"worth":1.5,"at":7}`)
	f.Fuzz(func(_ *testing.T, schema, message string) {
		var r record.Record
		s, err := schemaFromJSONSchema([]byte(schema))
		if err != nil || unmarshalNumbers([]byte(message), &r.Value) != nil {
			return
		}
		if r.Value, err = readBySchema(s, r.Value); err == nil {
			_ = (&Folder{Rows: true}).Fold(&r)
		}
	})
}

// Confluent's Python client registers the descriptor of a .proto file instead of its text.
func TestProtobufDescriptor(t *testing.T) {
	t.Parallel()
	file, err := compileProto(userProto)
	if err != nil {
		t.Fatal(err)
	}
	descriptor := protodesc.ToFileDescriptorProto(file)
	descriptor.Name = new("user.proto")
	b, err := proto.Marshal(descriptor)
	if err != nil {
		t.Fatal(err)
	}
	r := testkit.Registry(t, "", "")
	id := r.Put("users-value", "PROTOBUF", base64.StdEncoding.EncodeToString(b))
	_, d := registryPair(t, Protobuf, r.URL)
	out, err := d.Decode(nil, kafka.Fetched{Value: append(appendID(nil, id), 0, 0x08, 7)})
	if err != nil || out[0].Value.(*record.Struct).Values[0] != int64(7) {
		t.Errorf("%v, %v", out, err)
	}
}
