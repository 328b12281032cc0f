package fileowner

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	me, other := os.Geteuid(), os.Geteuid()+1
	for _, c := range []struct {
		name, binary, program string
		mode                  fs.FileMode
		trusted               int
		refused               string
	}{
		{"private folder", "millrace", "millrace-x", 0o755, other, ""},
		{"own program", "millrace", "millrace-x", 0o777, me, ""},
		{"foreign program", "millrace", "millrace-x", 0o777, other, "millrace-x"},
		{"foreign parent folder", "bin/millrace", "lib/millrace/connect-host", 0o777, other, "lib"},
		{"folder of the binary", "bin/millrace", "bin/millrace-x", 0o777, other, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			program := filepath.Join(dir, c.program)
			if err := errors.Join(os.MkdirAll(program, 0o755), os.Chmod(dir, c.mode)); err != nil {
				t.Fatal(err)
			}
			err := check(program, filepath.Join(dir, c.binary), c.trusted)
			if (err != nil) != (c.refused != "") ||
				err != nil && !strings.HasPrefix(err.Error(), filepath.Join(dir, c.refused)+" belongs to user") {
				t.Errorf("got %v, want a refusal of %q", err, c.refused)
			}
		})
	}
}
