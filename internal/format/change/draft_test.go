package change

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/millrace/millrace/internal/format/tableevent"
)

// A draft copies no unchanged value, and must still outlast the codec's memory and the handler's.
func TestDraftOutlastsItsCall(t *testing.T) {
	m := canalUpdate(`{"b":"old"}`)
	codec, _ := decodeOne(t, m)
	encode := func(value []byte, asDraft bool) func() []byte {
		defer codec.Recycle()
		m.Continued = asDraft
		decoded, err := codec.Decode(m)
		if err != nil {
			t.Fatal(err)
		}
		c := &decoded.Changes[0]
		r := c.Unchanged()
		added := &Field{Name: "n", Type: Text, Value: c.Row[0].Value}
		r.Row = Row{c.Row[0], {Name: "a", Type: Text, Value: value}, c.Row[2], added}
		r.Old = Old{Row: Row{c.Before[0], {Name: "a", Type: Text, Value: value[1:]}, c.Before[2]}}
		made, err := codec.Encode(m, c, r, "t")
		if err != nil || (made.Draft != nil) != asDraft {
			t.Fatalf("the draft is %v: %v", made.Draft, err)
		}
		return func() []byte {
			made.Encode()
			before, _, _ := bytes.Cut(made.Value, []byte(`"es"`))
			_, after, _ := bytes.Cut(made.Value, []byte(`"isDdl"`)) // the message's id lies between them
			return append(before, after...)
		}
	}
	want, value := encode([]byte("masked"), false)(), []byte("masked")
	draft := encode(value, true)
	copy(value, "reused")
	m = canalUpdate(`{"b":"other"}`)
	m.Value = bytes.Replace(m.Value, []byte(`"id":"1"`), []byte(`"id":"2"`), 1)
	encode([]byte("later"), true)
	encode([]byte("later"), false)
	if got := draft(); !bytes.Equal(got, want) {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestOldRowIsThatOfOld(t *testing.T) {
	for _, old := range []string{`{}`, `{"a":"w"}`} {
		for _, changed := range []string{"*", "[]", `["a"]`, "damaged"} {
			_, c := decodeOne(t, canalUpdate(old, tableevent.ChangedHeader, changed))
			if got, want := c.OldRow(), c.Old().Row; !reflect.DeepEqual(got, want) {
				t.Errorf("old %s, changed %s: got %v, want %v", old, changed, got, want)
			}
		}
	}
}

// A mask of such a column must not leave its value in the message's key.
func TestColumnOfMessageKeyCountsAsKey(t *testing.T) {
	for key, want := range map[string]string{
		`{"id":1}`: "", `{"id":1,"a":"x"}`: "a", ` { "a" : "x" } `: "a", `{"a":1.5}`: "a",
	} {
		m := canalUpdate(`{}`)
		m.Key = []byte(key)
		codec, _ := decodeOne(t, m)
		decoded, _ := codec.Decode(m) // the decoder now knows the shape
		c := &decoded.Changes[0]
		r := c.Unchanged()
		r.Row = Row{c.Row[0], {Name: "a", Type: Text, Value: []byte("***")}, c.Row[2]}
		if got := c.ChangedKey(&r); got != want {
			t.Errorf("key %s: got %q, want %q", key, got, want)
		}
	}
}
