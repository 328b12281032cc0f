package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// Each `file.go:function` in the map of the code names a function that the file has.
func TestMapOfTheCode(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	page, err := os.ReadFile(filepath.Join(root, "docs", "code-map.md"))
	if err != nil {
		t.Fatal(err)
	}
	refs := regexp.MustCompile("`([a-z][a-z0-9_/]*\\.go)(?::(\\w+))?`").FindAllStringSubmatch(string(page), -1)
	if len(refs) < 30 {
		t.Fatalf("found only %d references: has the form changed?", len(refs))
	}
	for _, ref := range refs {
		src, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(ref[1])))
		if err != nil {
			t.Error(err)
			continue
		}
		if ref[2] != "" && !regexp.MustCompile(`(?m)^func (\([^)]*\) )?`+ref[2]+`\b`).Match(src) {
			t.Errorf("%s has no function %s", ref[1], ref[2])
		}
	}
}
