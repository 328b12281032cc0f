package fault

import (
	"strings"
	"testing"
)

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

// The outputs are shortened from real crashes.
func TestGistFindsCauseOfCrash(t *testing.T) {
	t.Parallel()
	for runtime, crash := range map[string]struct{ before, cause, after string }{
		"Python": {
			"Traceback (most recent call last):\n    import x\n", "ModuleNotFoundError: No module named 'x'", "",
		},
		"Node.js": {
			"  throw new ERR_MODULE_NOT_FOUND(packageName, fileURLToPath(base), null);\n        ^\n\n",
			"Error [ERR_MODULE_NOT_FOUND]: Cannot find package 'x'",
			"\n    at packageResolve (node:internal/modules/esm/resolve:751:25) {\n" +
				"  code: 'ERR_MODULE_NOT_FOUND'\n}\n\nNode.js v26.15.1",
		},
		"Go": {
			"starting\n", "panic: assignment to entry in nil map",
			"\n\ngoroutine 1 [running]:\nmain.main()\n\tmain.go:2 +0x25",
		},
		"Java": {
			"Exception in thread \"main\" java.lang.RuntimeException: a\n\tat J.main(J.java:1)\n",
			"Caused by: java.lang.IllegalStateException: no token", "\n\tat J.main(J.java:1)",
		},
		"Rust": {
			"thread 'main' (19651) panicked at r.rs:1:41:\n", "no token",
			"\nstack backtrace:\n   0: __rustc::rust_begin_unwind",
		},
	} {
		const intro = "it ended; its last output:"
		output := strings.ReplaceAll("\n"+crash.before+crash.cause+crash.after, "\n", "\n  ")
		if got, want := Gist(intro+output), intro+" "+crash.cause; got != want {
			t.Errorf("%s: got %q, want %q", runtime, got, want)
		}
	}
}

func FuzzGist(f *testing.F) {
	f.Add("it ended:\nthread 'main' panicked at r.rs:1:41:\nno token\nnote")
	f.Fuzz(func(t *testing.T, text string) {
		if got := Gist(text); strings.Contains(got, "\n") {
			t.Errorf("%q became several lines: %q", text, got)
		}
	})
}
