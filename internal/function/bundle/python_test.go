package bundle

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPythonFunctions(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, decorator := range map[string]string{
		"a.py": "@on_change", "b.py": "@millrace.function", "c.py": "@on_rows", "d.py": "@cache",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(decorator+"()\ndef f(x): pass\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := PythonFunctions(dir), []string{"a.py", "b.py", "c.py"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSeveralFunctionsAreNamed(t *testing.T) {
	if err := notOneFunction([]string{"a.py", "b.py"}); !strings.Contains(err.Error(), "2 do: a.py, b.py") {
		t.Error(err)
	}
}
