package docgen

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestCodesAreWhatIsCheckedIn(t *testing.T) {
	source, err := os.ReadFile("../../../connectors/codes.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := Findings(source)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Golden(t, filepath.Join(dir, "findings.md"), page)
}

// Each literal of a finding with a message has a code.
func TestFindingsHaveCodes(t *testing.T) {
	files, seen := token.NewFileSet(), 0
	check := func(e ast.Expr) {
		literal, ok := e.(*ast.CompositeLit)
		if !ok {
			return
		}
		keys := map[string]bool{}
		for _, field := range literal.Elts {
			if pair, ok := field.(*ast.KeyValueExpr); ok {
				keys[types.ExprString(pair.Key)] = true
			}
		}
		if seen++; keys["Message"] && !keys["Code"] {
			t.Errorf("%v: the finding has no Code; see connectors/codes.go", files.Position(literal.Pos()))
		}
	}
	for path, source := range productFiles(t, "connectors", "coordinator", "internal", "sdk/go", "worker") {
		if !bytes.Contains(source, []byte("Finding{")) && !bytes.Contains(source, []byte("Diagnosis{")) {
			continue
		}
		file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			literal, ok := node.(*ast.CompositeLit)
			if !ok || literal.Type == nil {
				continue
			}
			switch strings.Replace(types.ExprString(literal.Type), "connectors.", "", 1) {
			case "Finding", "Diagnosis":
				check(literal)
			case "[]Finding", "[]Diagnosis":
				for _, element := range literal.Elts {
					check(element)
				}
			}
		}
	}
	if seen == 0 {
		t.Error("the test sees no findings")
	}
}

// productFiles returns the text of the Go files in folders of the repository, without tests.
func productFiles(t *testing.T, folders ...string) map[string][]byte {
	t.Helper()
	root, sources := os.DirFS("../../.."), map[string][]byte{}
	for _, folder := range folders {
		err := fs.WalkDir(root, folder, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Name() == "node_modules" {
				return fs.SkipDir
			}
			if err == nil && strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				sources[path], err = fs.ReadFile(root, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return sources
}
