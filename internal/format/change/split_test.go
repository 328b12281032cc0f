package change

import (
	"reflect"
	"testing"

	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

const twoRows = `{"data":[{"id":"1","t":"},{"},{"id":"2","t":null}],"database":"d","isDdl":false,` +
	`"mysqlType":{"id":"int","t":"text"},"old":[{"t":"a"},{}],"pkNames":["id"],"table":"t","type":"UPDATE"}`

func TestSplitKeepsTheChanges(t *testing.T) {
	t.Parallel()
	codec, err := NewCodec(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	m := kafka.Fetched{Topic: "t", Value: []byte(twoRows)}
	whole, err := codec.Decode(&m)
	parts := Split(m)
	if err != nil || len(parts) != 2 {
		t.Fatalf("%d parts: %v", len(parts), err)
	}
	for i, part := range parts {
		one, err := codec.Decode(&part)
		if err != nil || len(one.Changes) != 1 || part.Part != i {
			t.Fatalf("%s: %v", part.Value, err)
		}
		got, want := one.Changes[0], whole.Changes[i]
		wanted := want.Before.AppendJSON(want.Row.AppendJSON(nil))
		if string(got.Before.AppendJSON(got.Row.AppendJSON(nil))) != string(wanted) {
			t.Errorf("row %d: %s", i, part.Value)
		}
	}
	truncation, _ := codec.Truncation(&m, &whole.Changes[0], "t")
	if decoded, err := codec.Decode(&kafka.Fetched{Topic: "t", Value: truncation}); !decoded.Truncate {
		t.Errorf("%s is no truncation: %v", truncation, err)
	}
}

func FuzzSplit(f *testing.F) {
	for _, seed := range []string{twoRows, `{"data":[{},{}]}`, `{"isDdl":1,"data":[{},{}],"old":[{}]}`, `[{},`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		for _, part := range Split(kafka.Fetched{Value: value}) {
			if again := Split(part); !reflect.DeepEqual(again, []kafka.Fetched{part}) {
				t.Errorf("%s has %d parts", part.Value, len(again))
			}
		}
	})
}
