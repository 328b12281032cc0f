package convert

import (
	"encoding/json/jsontext"
	"testing"
)

func FuzzUnquote(f *testing.F) {
	for _, seed := range []string{`"{\"a\": \"b\\n\"}"`, `"\/\b\f\r\t"`, `"\u00e9"`, `"a\"`, `"a"b"`, "\"\xff\"", `1`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		want, err := jsontext.AppendUnquote(nil, raw)
		if got, ok := unquote(raw); ok && (err != nil || string(got) != string(want)) {
			t.Errorf("%q gives %q, and the library %q, %v", raw, got, want, err)
		}
	})
}
