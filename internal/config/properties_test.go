package config

import (
	"maps"
	"testing"
)

// These files are the reason why Properties is not github.com/magiconair/properties. Version 1.19
// of that library misreads the first four without an error, and so would change a password or a
// list of tables. It refuses the last one whole, although a reference needs only one key.
func TestPropertiesKeepValues(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		text string
		want map[string]string
		odd  int
	}{
		// The library gives U+FFFD twice.
		"a surrogate pair, as Java writes it": {`a=\ud83d\ude00`, map[string]string{"a": "\U0001f600"}, 0},
		// The library ends the value at the comma, and adds the key "two".
		"a continued line on Windows": {"a=one,\\\r\n  two\r\nb=1\r\n", map[string]string{"a": "one,two", "b": "1"}, 0},
		// The library replaces the byte with U+FFFD.
		"a byte that is not UTF-8": {"a=p\xe4ss", map[string]string{"a": "p\xe4ss"}, 0},
		// The library adds a key with an empty value.
		"a line without a value": {"a=1\nnonsense\n", map[string]string{"a": "1"}, 2},
		"an invalid escape":      {"a=1\ndir=C:\\users\n", map[string]string{"a": "1", "dir": "C:users"}, 0},
	} {
		if got, odd := Properties(c.text); !maps.Equal(got, c.want) || odd != c.odd {
			t.Errorf("%s: got %q and line %d, want %q and line %d", name, got, odd, c.want, c.odd)
		}
	}
}
