package fault

import "testing"

func TestGist(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "", "one": "one", "first\nsecond": "first",
		"it ended; its last output:\nTraceback\n  no module x\n": "it ended; its last output: no module x",
	} {
		if got := Gist(text); got != want {
			t.Errorf("%q became %q instead of %q", text, got, want)
		}
	}
}
