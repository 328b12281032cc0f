package transform

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/plugin"
)

func TestLookupFileBesidePrivateFiles(t *testing.T) {
	t.Parallel()
	if err := plugin.Fenced(); err != nil {
		t.Skip("SKIP:", err)
	}
	dir := t.TempDir()
	secret, rate := filepath.Join(dir, "secret"), filepath.Join(dir, "rate")
	replace := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	replace(secret, "password")
	o := options(t, "lookup")
	o.Private = []string{secret}
	f, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	for _, want := range []string{"10", "20", "30"} {
		replace(rate, want)
		out, err := f.Apply(t.Context(), records(rate))
		if err != nil || len(out[0].Records) != 1 || string(out[0].Records[0].Value) != want {
			t.Fatalf("the function read %+v, %v; want %s", out, err, want)
		}
	}

	if out, err := f.Apply(t.Context(), records(secret)); err != nil || out[0].Action != pipe.Fail {
		t.Fatalf("the function read a private file: %+v, %v", out, err)
	}
	process := processOf(f)
	if out, err := f.Apply(t.Context(), records(secret)); err != nil || out[0].Action != pipe.Fail ||
		processOf(f) != process {
		t.Errorf("a repeated denial gave %+v, %v, restarted: %t", out, err, processOf(f) != process)
	}
}
