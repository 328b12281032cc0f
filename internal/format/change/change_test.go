package change

import (
	"testing"

	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// No message, and no value that a function returns, may cause a panic. worker/transform tests the results.
func FuzzCodec(f *testing.F) {
	const key = `{"id":1}`
	for i, declaration := range []string{"decimal(4,2)", "bit(3)", "timestamp(3)", "set('a')", "time", "float"} {
		f.Add(key, `{"type":"UPDATE","database":"d","table":"t","pkNames":["id"],"mysqlType":{"id":"int","v":"`+
			declaration+`"},"data":[{"id":"1","v":null}],"old":[{"id":"2"}]}`, int32(i+4), "1.50")
	}
	f.Add(key, `{"op":"u","source":{},"before":{"id":1,"v":null},"after":{"id":1,"v":2}}`, int32(Instant), "infinity")
	f.Add(key, `{"id":1,"v":{"a":[]}}`, int32(JSON), "[]")
	f.Fuzz(func(t *testing.T, key, value string, kind int32, text string) {
		codec, err := NewCodec(convert.Config{})
		if err != nil {
			t.Fatal(err)
		}
		m := &kafka.Fetched{Key: []byte(key), Value: []byte(value)}
		decoded, _ := codec.Decode(m)
		for _, c := range decoded.Changes {
			r := c.Unchanged()
			codec.Encode(m, &c, r, "t")
			r.Row = append(r.Row.Only(r.Key), &Field{Name: "v", Type: transformv1.Type(kind), Value: []byte(text)})
			codec.Encode(m, &c, r, "t")
		}
	})
}

func TestOmittedColumnBecomesNull(t *testing.T) {
	t.Parallel()
	codec, err := NewCodec(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	m := &kafka.Fetched{Value: []byte(`{"id":1}`)}
	flagged := Row{{Name: "flag", Type: Text, Value: []byte("big")}}
	for i, want := range []string{`{"id":1,"flag":"big"}`, `{"id":1,"flag":null}`} {
		decoded, err := codec.Decode(m)
		if err != nil {
			t.Fatal(err)
		}
		r := decoded.Changes[0].Unchanged()
		r.Row = append(r.Row, flagged[i:]...)
		if out, err := codec.Encode(m, &decoded.Changes[0], r, "t"); string(out.Value) != want {
			t.Errorf("%s, %v; want %s", out.Value, err, want)
		}
	}
}

func TestKeyText(t *testing.T) {
	t.Parallel()
	row := Row{
		{Name: "a", Type: Decimal, Value: []byte("100.00")}, {Name: "b", Type: Text, Value: []byte("\\N,\x00")}, {Name: "c"},
	}
	if got, want := row.KeyText([]string{"a", "b", "c"}), `100,\\N\,\0,\N`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
