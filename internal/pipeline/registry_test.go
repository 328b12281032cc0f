package pipeline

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
	for _, folder := range []string{".", "../verify"} {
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
			specs[c.Name] = smt.SpecOf(settings{list: "x", list + ".x.type": c.Names[0]})
		}
	}
	for name, spec := range specs {
		if keys := spec.Undeclared(); len(keys) > 0 {
			t.Errorf("%s: set Key.Rows, or add to the spec's RowEffects: %s", name, strings.Join(keys, " "))
		}
	}
}

// An endpoint writes some keys as text, and the connector would refuse one that it lacks.
func TestEndpointsSetOnlyDeclaredKeys(t *testing.T) {
	t.Parallel()
	for _, e := range connectors.Endpoints() {
		p, linked := connectors.Lookup(e.Class)
		if !linked {
			continue
		}
		file := edited("postgres://loader@dw/warehouse", e.Example)
		if e.Source != nil {
			file = edited("mysql://cdc:s3cret@db/shop", e.Example)
		}
		for _, m := range expanded(t, mustParse(t, file+"shard_column: s")).Members {
			if m.Config[config.ConnectorClass] != e.Class {
				continue
			}
			for _, param := range e.Params {
				if param.Key != "" {
					m.Config[param.Key] = ""
				}
			}
			if problems := config.Full(p).Unknown(m.Config); len(problems) > 0 {
				t.Errorf("%s: %v", e.Example, problems)
			}
		}
	}
}

func TestListedExamplesAreValid(t *testing.T) {
	t.Parallel()
	systems := Systems()
	for _, s := range systems.Sources {
		mustParse(t, edited("mysql://cdc:s3cret@db/shop", s.Example))
	}
	for _, s := range systems.Targets {
		mustParse(t, edited("postgres://loader@dw/warehouse", s.Example))
	}
	if source, target := systems.Sources[0].Scheme, systems.Targets[0].Scheme; source != "mysql" || target != "postgres" {
		t.Errorf("the console preselects %s and %s", source, target)
	}
}
