package tableevent

import (
	"reflect"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
)

// stored is an event as topics have it. Later versions must read it.
const stored = `{"kind":"reload-ended","reload":"r","cause":"was truncated","table":"shop.t","connector":"c",` +
	`"origin":"p.shop.t","partitions":3,"sample":{"key":null,"value":"e30=","headers":[{"key":"h","value":"eA=="}]}}`

func message(header []byte) *kafka.Fetched {
	return &kafka.Fetched{Headers: []kafka.Header{{Key: "other"}, {Key: Header, Value: header}}}
}

func TestStoredEvent(t *testing.T) {
	got, err := Decode(message([]byte(stored)))
	want := &Event{
		Kind: connectors.TableReloadEnded, Reload: "r", Cause: "was truncated", Name: "shop.t", Connector: "c",
		Origin: "p.shop.t", Partitions: 3,
		Sample: &Sample{Value: []byte("{}"), Headers: []SampleHeader{{"h", []byte("x")}}},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, %v", got, err)
	}
	if _, err := Decode(message([]byte(`{"kind":"later"}`))); err == nil {
		t.Error("an unknown kind is accepted")
	}
	if Is(&kafka.Fetched{Key: []byte("1")}) {
		t.Error("a tombstone counts as a table event")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(stored))
	f.Fuzz(func(t *testing.T, header []byte) {
		e, err := Decode(message(header))
		if err != nil {
			return
		}
		headers, err := e.Encode()
		if err != nil {
			t.Fatal(err)
		}
		again, err := Decode(&kafka.Fetched{Headers: headers})
		if err != nil {
			t.Fatal(err)
		}
		if second, err := again.Encode(); err != nil || !reflect.DeepEqual(second, headers) {
			t.Fatalf("%+v becomes %+v, %v", e, again, err)
		}
	})
}

func FuzzLabel(f *testing.F) {
	f.Add([]byte("p.shop.t\x00shop.t"))
	f.Fuzz(func(t *testing.T, header []byte) {
		label := ParseLabel(header)
		if again := ParseLabel(label.Header().Value); again != label {
			t.Fatalf("%q becomes %q", label, again)
		}
	})
}
