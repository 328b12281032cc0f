package bundle

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/function/runtimes"
)

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyDependenciesCauseAnInstallation(t *testing.T) {
	t.Parallel()
	o := project(t, "requirements.txt", "-r more.txt\n", "more.txt", "./lib[extra]  # ours\n-r requirements.txt\n")
	o.Cache = t.TempDir()
	installed := 0
	build := func() string {
		b := &builder{Options: o, scratch: t.TempDir(), out: t.TempDir(), target: arm}
		err := b.reuse(b.pipInputs([]string{"-r", "requirements.txt"}), []string{packagesDir}, func() error {
			installed++
			write(t, b.out, packagesDir+"/n", fmt.Sprint(installed))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		got, _ := os.ReadFile(filepath.Join(b.out, packagesDir, "n"))
		return string(got)
	}
	for _, c := range []struct{ file, text, want string }{
		{"lib/a.py", "1", "1"},
		{"f.py", "code", "1"},
		{"lib/build/a.py", "made by pip", "1"},
		{"lib/a.py", "2", "2"},
		{"more.txt", "six", "3"},
		{"f.py", "other code", "3"},
	} {
		if write(t, o.Dir, c.file, c.text); build() != c.want {
			t.Errorf("after a change of %s, there were %d installations, want %s", c.file, installed, c.want)
		}
	}
	o.Reinstall = true
	build()
	if o.Reinstall = false; build() != "4" {
		t.Error("a new installation has not replaced the kept one")
	}
	for i := range cachedMax + 2 {
		write(t, o.Dir, "more.txt", fmt.Sprint("six==", i))
		build()
	}
	if entries, _ := os.ReadDir(o.Cache); len(entries) > cachedMax {
		t.Errorf("the cache has %d entries", len(entries))
	}
}

// A bundle of kept dependencies has the same bytes as the first one, so it makes no new version.
func TestKeptDependenciesGiveTheSameBundle(t *testing.T) {
	t.Parallel()
	testkit.Integration(t, "downloads")
	for name, o := range map[string]Options{
		"python": project(t, "f.py", "@on_change(", "requirements.txt", "six"),
		"node":   project(t, "index.js", "", "package.json", `{"name":"f"}`),
	} {
		t.Run(name, func(t *testing.T) {
			var log, first, second bytes.Buffer
			o.Cache, o.Log, o.Workers = t.TempDir(), &log, []map[string]string{runtimes.Detect(t.Context())}
			for _, archive := range []*bytes.Buffer{&first, &second} {
				if _, err := Build(t.Context(), archive, o); err != nil {
					t.Fatal(err)
				}
			}
			if strings.Count(log.String(), "unchanged") != 1 || !bytes.Equal(first.Bytes(), second.Bytes()) {
				t.Errorf("the bundles have %d and %d bytes:\n%s", first.Len(), second.Len(), &log)
			}
		})
	}
}
