package jsonscan

import (
	"bytes"
	"testing"
)

// Each pair of neighbours at each place of a word, since a subtraction carries from byte to byte.
func TestPlainRun(t *testing.T) {
	t.Parallel()
	b := make([]byte, 11)
	for at := range len(b) - 1 {
		for pair := range 1 << 16 {
			copy(b, "abcdefghijk")
			b[at], b[at+1] = byte(pair), byte(pair>>8)
			want := len(b)
			for _, c := range []byte(`"\`) {
				if i := bytes.IndexByte(b[:want], c); i >= 0 {
					want = i
				}
			}
			if got := plainRun(b); got != want {
				t.Fatalf("%q: %d, want %d", b, got, want)
			}
		}
	}
}
