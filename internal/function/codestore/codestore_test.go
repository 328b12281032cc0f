package codestore

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// What is stored is whole and what its digest says; what breaks off leaves nothing (I7).
func TestStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Open(dir, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	code := []byte("print('hello')")
	digest := Digest(code)
	cut := io.MultiReader(bytes.NewReader(code[:5]), iotest.ErrReader(io.ErrUnexpectedEOF))
	if err := s.Put(t.Context(), digest, cut); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Error("an upload that breaks off:", err)
	}
	if err := s.Put(t.Context(), digest, strings.NewReader("something else")); !errors.Is(err, ErrDigest) {
		t.Error("bytes of another digest:", err)
	}
	if err := s.Put(t.Context(), "../../etc/passwd", bytes.NewReader(code)); err == nil {
		t.Error("a path passed for a digest")
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Put(gone, digest, bytes.NewReader(code)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("%v is left", left)
	}
	if _, err := s.Open(digest); !errors.Is(err, ErrNotHere) {
		t.Error(err)
	}
	if err := s.Put(t.Context(), digest, bytes.NewReader(code)); err != nil {
		t.Fatal(err)
	}
	big := bytes.Repeat([]byte("x"), 1<<20)
	if err := s.Put(t.Context(), Digest(big), bytes.NewReader(big)); !errors.Is(err, ErrFull) {
		t.Error("more than the store may hold:", err)
	}
	if err := s.Remove(digest, time.Hour); err != nil {
		t.Error(err)
	}
	f, err := s.Open(digest)
	if err != nil {
		t.Fatal("removed though it is young:", err)
	}
	defer f.Close()
	if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, code) {
		t.Errorf("%q, %v", got, err)
	}
	// The next process finds what was whole, and clears what was not.
	if err := os.WriteFile(filepath.Join(dir, digest+".1"+partial), code[:3], 0o600); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(dir, 1<<20); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 {
		t.Errorf("%v is left", left)
	}
	if n, err := s.Size(digest); err != nil || n != int64(len(code)) {
		t.Error(n, err)
	}
	if err := s.Remove(digest, 0); err != nil {
		t.Error(err)
	}
	if _, err := s.Size(digest); !errors.Is(err, ErrNotHere) {
		t.Error(err)
	}
}

func tree(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "lib", "__pycache__"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, mode := range map[string]os.FileMode{"run": 0o755, "lib/mask.py": 0o644, "lib/__pycache__/mask.pyc": 0o644} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(name), mode); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("lib/mask.py", filepath.Join(dir, "main.py")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The same files give the same bytes, and come out as they went in.
func TestPack(t *testing.T) {
	t.Parallel()
	var one, two bytes.Buffer
	if err := Pack(&one, tree(t)); err != nil {
		t.Fatal(err)
	}
	if err := Pack(&two, tree(t)); err != nil || !bytes.Equal(one.Bytes(), two.Bytes()) {
		t.Fatal("the same files gave other bytes", err)
	}
	current, from, three := filepath.Join(t.TempDir(), "current"), tree(t), bytes.Buffer{}
	venv := filepath.Join(from, ".venv")
	err := errors.Join(os.MkdirAll(filepath.Join(venv, "bin"), 0o755), os.WriteFile(filepath.Join(venv, "pyvenv.cfg"), nil, 0o644),
		os.Symlink("/usr/bin/python3", filepath.Join(venv, "bin", "python")), os.Symlink(from, current))
	if err = errors.Join(err, Pack(&three, current)); err != nil || !bytes.Equal(one.Bytes(), three.Bytes()) {
		t.Fatal("a link to the directory, with a virtual environment in it, gave other bytes:", err)
	}
	to := t.TempDir()
	if err := Unpack(&one, "", to); err != nil {
		t.Fatal(err)
	}
	if st, err := os.Stat(filepath.Join(to, "run")); err != nil || st.Mode()&0o100 == 0 {
		t.Error("run can't be run", err)
	}
	if b, err := os.ReadFile(filepath.Join(to, "main.py")); err != nil || string(b) != "lib/mask.py" {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := os.Stat(filepath.Join(to, "lib", "__pycache__")); err == nil {
		t.Error("caches were packed")
	}
	out := tree(t)
	if err := os.Symlink("/etc/passwd", filepath.Join(out, "out")); err != nil {
		t.Fatal(err)
	}
	if err := Pack(io.Discard, out); err == nil || !strings.Contains(err.Error(), "/etc/passwd") {
		t.Error("a link to outside:", err)
	}
	if err := Pack(io.Discard, t.TempDir()); err == nil {
		t.Error("an empty directory")
	}
}

// Whatever an archive names, nothing is written outside of its directory.
func TestUnpackStaysInside(t *testing.T) {
	t.Parallel()
	for name, headers := range map[string][]tar.Header{
		"by name":     {{Name: "../out", Typeflag: tar.TypeReg, Size: 1}},
		"absolutely":  {{Name: "/out", Typeflag: tar.TypeReg, Size: 1}},
		"by a link":   {{Name: "up", Typeflag: tar.TypeSymlink, Linkname: ".."}, {Name: "up/out", Typeflag: tar.TypeReg, Size: 1}},
		"as a device": {{Name: "out", Typeflag: tar.TypeChar}},
	} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for _, h := range headers {
			h.Mode = 0o644
			if err := w.WriteHeader(&h); err != nil {
				t.Fatal(err)
			}
			if h.Size > 0 {
				_, _ = w.Write([]byte("x"))
			}
		}
		_ = w.Close()
		above := t.TempDir()
		dir := filepath.Join(above, "dir")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := Unpack(&b, "", dir); err == nil {
			t.Errorf("%s: no error", name)
		}
		if left, _ := os.ReadDir(above); len(left) != 1 {
			t.Errorf("%s: %v is outside", name, left)
		}
	}
	if err := Unpack(strings.NewReader("x"), "../out", t.TempDir()); err == nil {
		t.Error("a file outside: no error")
	}
}
