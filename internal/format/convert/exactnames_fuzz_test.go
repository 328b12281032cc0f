package convert

import "testing"

func FuzzExactNames(f *testing.F) {
	f.Add("Größe")
	f.Fuzz(func(t *testing.T, name string) {
		if escaped := escapeName(name); avroWord(escaped) != escaped || restoreName(escaped) != name {
			t.Errorf("%q becomes %q", name, escaped)
		}
	})
}
