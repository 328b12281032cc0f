package definition

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	_ "github.com/millrace/millrace/connectors/all" // registers the endpoints
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

func TestSourceNamesNoClass(t *testing.T) {
	t.Parallel()
	check := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				text, _ := strconv.Unquote(literal.Value)
				if _, isClass := connectors.Lookup(text); isClass || connectors.EndpointOf(text) != nil {
					t.Errorf("%s names the class %s; use a capability of its endpoint", files.Position(node.Pos()), text)
				}
			}
		}
		return nil
	}
	for _, folder := range []string{"..", "../../verify"} {
		if err := filepath.WalkDir(folder, check); err != nil {
			t.Error(err)
		}
	}
}

// The program of Iceberg has the same test for its keys.
func TestAllKeysSayWhetherTheyChangeRows(t *testing.T) {
	t.Parallel()
	specs := map[string]*configdef.Spec{"converters": convert.AllSettings()}
	for _, p := range connectors.All() {
		specs[p.Class], specs["framework of a "+string(p.Kind)] = p.Spec, config.Connector(p.Kind)
	}
	transforms, predicates := smt.Describe()
	for list, classes := range map[string][]smt.Class{smt.Transforms: transforms, smt.Predicates: predicates} {
		for _, c := range classes {
			specs[c.Name] = smt.SpecOf(Settings{list: "x", list + ".x.type": c.Names[0]})
		}
	}
	for name, spec := range specs {
		if keys := spec.Undeclared(); len(keys) > 0 {
			t.Errorf("%s: set Key.Rows, or add to the spec's RowEffects: %s", name, strings.Join(keys, " "))
		}
	}
}
