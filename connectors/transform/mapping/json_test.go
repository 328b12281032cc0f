package mapping

import (
	"bytes"
	"encoding/json"
	"testing"
)

// Results go to topics, so the spelling of texts must stay that of encoding/json.
func FuzzQuote(f *testing.F) {
	for _, text := range []string{"", "plain", "<a&b>", "\"\\/\b\f\n\x00\x7f", "é€🎁", "\u2028<\u2029\b", "a\xff\xe2"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want := bytes.NewBufferString("[")
		e := json.NewEncoder(want)
		e.SetEscapeHTML(false)
		if err := e.Encode(text); err != nil {
			t.Fatal(err)
		}
		got := quote([]byte("["), text)
		if string(got)+"\n" != want.String() {
			t.Errorf("got %q, want %q", got, want)
		}
		if back := unquote(got[1:]); back != string([]rune(text)) {
			t.Errorf("%s is read as %q", got[1:], back)
		}
	})
}
