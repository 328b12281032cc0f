package shell

import (
	"os/exec"
	"strings"
	"testing"
)

// A real shell must read each word back.
func FuzzWord(f *testing.F) {
	for _, seed := range []string{"", "a.b", "it's", `a "b" \c`, "$HOME `x` ;*", "a\nb", "~", "#", "{a,b}", "ä"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "\x00") {
			t.Skip()
		}
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+Word(text)).Output()
		if err != nil || string(out) != "["+text+"]" {
			t.Errorf("the shell reads %s as %s: %v", Word(text), out, err)
		}
	})
}

func TestOperandIsNoFlag(t *testing.T) {
	t.Parallel()
	if got := Command("run", "a", "-b c"); got != "run -- a '-b c'" {
		t.Error(got)
	}
}
