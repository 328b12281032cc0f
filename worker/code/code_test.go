package code

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/function/codestore"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Code is fetched once for all that use it, is what its digest says, and goes when there is no room and nobody uses it (I8).
func TestCache(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "functions")
	there, fetches := map[string][]byte{}, atomic.Int64{}
	code := func(text string) *clusterv1.FunctionCode {
		b := []byte(text)
		there[codestore.Digest(b)] = b
		return &clusterv1.FunctionCode{Digest: codestore.Digest(b), Size: int64(len(b)), File: "run"}
	}
	one, two, three := code(strings.Repeat("1", 40)), code(strings.Repeat("2", 40)), code(strings.Repeat("3", 40))
	c := New(dir, 100, func(_ context.Context, digest string, put func(io.Reader) error) error {
		fetches.Add(1)
		return put(bytes.NewReader(there[digest]))
	}, slog.New(slog.DiscardHandler))
	var wg sync.WaitGroup
	releases := make(chan func(), 10)
	for range cap(releases) {
		wg.Go(func() {
			at, release, err := c.Use(t.Context(), one)
			if err != nil {
				t.Error(err)
				return
			}
			releases <- release
			if b, err := os.ReadFile(filepath.Join(at, "run")); err != nil || string(b) != strings.Repeat("1", 40) {
				t.Errorf("%q, %v", b, err)
			}
		})
	}
	wg.Wait()
	if fetches.Load() != 1 {
		t.Errorf("%d fetches for one version", fetches.Load())
	}
	_, releaseTwo, err := c.Use(t.Context(), two)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.Use(t.Context(), three); err == nil || !strings.Contains(err.Error(), "function-cache-max-mb") {
		t.Error("more than there is room for, all in use:", err)
	}
	close(releases)
	for release := range releases {
		release()
		release() // harmless
	}
	if _, _, err := c.Use(t.Context(), three); err != nil {
		t.Error("one is free by now:", err)
	}
	releaseTwo()
	if left, _ := os.ReadDir(dir); len(left) != 2 {
		t.Errorf("%v are left, want two and three", left)
	}

	bad := code("what was uploaded")
	there[bad.Digest] = []byte("what came")
	if _, _, err := c.Use(t.Context(), bad); !errors.Is(err, codestore.ErrDigest) {
		t.Error("bytes of another digest:", err)
	}
	there[bad.Digest] = []byte("what was uploaded")
	if _, _, err := c.Use(t.Context(), bad); err != nil {
		t.Error("not tried again:", err)
	}
}
