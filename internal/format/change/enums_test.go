package change

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
)

func enumMessage(rows, old string) []byte {
	const types = `{"id":"int","kind":"enum('created','paid')","size":"enum('2','1')","tags":"set('a','b','c')"}`
	return fmt.Appendf(nil, `{"data":[%s],"isDdl":false,"mysqlType":%s,"old":%s,"type":"UPDATE"}`, rows, types, old)
}

func TestEnumNames(t *testing.T) {
	for numbers, names := range map[string]string{
		`{"id":"1","kind":"2","size":"1","tags":"5"}`: `{"id":"1","kind":"paid","size":"2","tags":"a,c"}`,
		`{"kind":"0","size":null,"tags":"0"}`:         `{"kind":"","size":null,"tags":""}`,
		`{"kind":"9","tags":"8"},{"kind":"***"},null`: `{"kind":"9","tags":"8"},{"kind":"***"},null`,
	} {
		given, want := enumMessage(numbers, `[{"kind":"1"}]`), enumMessage(names, `[{"kind":"created"}]`)
		if got := WithEnumNames(given); !bytes.Equal(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
		if got := WithEnumNumbers(want); !bytes.Equal(got, given) {
			t.Errorf("got %s\nwant %s", got, given)
		}
	}
	other := []byte(`{"data":[{"kind":"1"}],"mysqlType":{"kind":"enum('a')"}}`)
	if got := WithEnumNames(other); !bytes.Equal(got, other) {
		t.Errorf("a value that is no Canal message became %s", got)
	}
}

func FuzzEnumNames(f *testing.F) {
	f.Add(enumMessage(`{"kind":"2","tags":"7"}`, "null"))
	f.Fuzz(func(t *testing.T, message []byte) {
		if got := WithEnumNumbers(WithEnumNames(message)); json.Valid(message) && !json.Valid(got) {
			t.Errorf("%q became %q", message, got)
		}
	})
}
