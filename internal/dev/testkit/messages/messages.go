// Package messages finds the texts in the product's source code that users may read. Tests check
// their wording without causing each failure.
package messages

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// Unknown replaces each part of a text that is not constant.
const Unknown = "X"

const module = "github.com/millrace/millrace/"

// Message is a literal, concatenation or format, with the values of its constants.
type Message struct {
	// File is relative to the root of the repository.
	File string
	Line int
	Text string
	// Mentions has the keys that the author has passed as a configdef.Ref, to a function that keeps
	// them.
	Mentions configdef.Mentions
}

// evaluate encloses each configdef.Ref in these.
const refStart, refEnd = "\uE000", "\uE001"

var withoutRefs = strings.NewReplacer(refStart, "", refEnd, "")

func newMessage(file string, line int, evaluated string) Message {
	parts := strings.Split(evaluated, refStart)
	text := parts[0]
	var spans []configdef.Span
	for _, part := range parts[1:] {
		key, rest, _ := strings.Cut(part, refEnd)
		spans = append(spans, configdef.Span{Start: len(text), End: len(text) + len(key)})
		text += key + rest
	}
	return Message{file, line, text, configdef.NewMentions(text, spans)}
}

// Scan returns the texts with a space in directories of the repository. It skips tests, log lines and
// the help of keys. Of a text with a second form for pipelines, it returns only that form. It knows only
// the constants of these directories.
func Scan(root string, dirs ...string) (found []Message, err error) {
	set, names := token.NewFileSet(), map[string]declaration{}
	var files []*file
	visit := func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || notProduct.MatchString(name) {
			return err
		}
		syntax, err := parser.ParseFile(set, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(root, name)
		files = append(files, &file{syntax, filepath.ToSlash(relative), names})
		return err
	}
	for _, dir := range dirs {
		if err := filepath.WalkDir(filepath.Join(root, dir), visit); err != nil {
			return nil, err
		}
	}
	for _, f := range files {
		f.declareNames()
	}
	for _, f := range files {
		found = append(found, f.messages(set)...)
	}
	return found, nil
}

var (
	notProduct = regexp.MustCompile(`_test\.go$|/testdata/|/[a-z]+test/`)
	verb       = regexp.MustCompile(`%(?:\[(\d)\])?[-+#.\d]*[a-zA-Z%]`)
)

type declaration struct {
	in    *file
	value ast.Expr
}

type file struct {
	syntax *ast.File
	name   string
	// names has the constants and variables of all files, by directory.name.
	names map[string]declaration
}

func (f *file) declareNames() {
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		if spec, ok := n.(*ast.ValueSpec); ok {
			for i, value := range spec.Values {
				f.names[path.Dir(f.name)+"."+spec.Names[i].Name] = declaration{f, value}
			}
		}
		_, isBody := n.(*ast.BlockStmt)
		return !isBody
	})
}

// pipelineForms maps a field with a text for connectors to the field with its text for pipelines.
var pipelineForms = map[string]string{"Connector": "Pipeline", "Fix": "PipelineFix", "Message": "InPipeline"}

func (f *file) messages(set *token.FileSet) (found []Message) {
	outer, outerEnd := "", token.NoPos
	replaced := map[*ast.KeyValueExpr]bool{}
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CompositeLit:
			for plain, inPipeline := range pipelineForms {
				if fieldOf(n, inPipeline) != nil {
					replaced[fieldOf(n, plain)] = true
				}
			}
			return true
		case *ast.KeyValueExpr:
			return !replaced[n] && !hasName(n.Key, "Doc", "Help", "Example", "Names")
		case *ast.CallExpr:
			if method, ok := n.Fun.(*ast.SelectorExpr); ok && hasName(method.Sel, "Debug", "Info", "Warn") {
				return false
			}
		case *ast.BasicLit, *ast.BinaryExpr:
		default:
			return true
		}
		text := f.evaluate(n.(ast.Expr))
		isPart := n.Pos() < outerEnd && (strings.Contains(outer, withoutRefs.Replace(text)) || verb.MatchString(text))
		if strings.Contains(text, " ") && !isPart {
			outer, outerEnd = withoutRefs.Replace(text), n.End()
			found = append(found, newMessage(f.name, set.Position(n.Pos()).Line, text))
		}
		return true
	})
	return found
}

// fieldOf returns a field of a struct's literal, or nil.
func fieldOf(literal *ast.CompositeLit, name string) *ast.KeyValueExpr {
	for _, element := range literal.Elts {
		if field, ok := element.(*ast.KeyValueExpr); ok && hasName(field.Key, name) {
			return field
		}
	}
	return nil
}

func hasName(e ast.Expr, names ...string) bool {
	id, ok := e.(*ast.Ident)
	return ok && slices.Contains(names, id.Name)
}

// evaluate returns the text of an expression. For a configdef.Key, that is its name.
func (f *file) evaluate(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return f.evaluate(e.X) + f.evaluate(e.Y)
		}
	case *ast.Ident:
		return f.lookUp(path.Dir(f.name), e.Name)
	case *ast.SelectorExpr:
		for _, spec := range f.syntax.Imports {
			if dir := strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module); hasName(e.X, path.Base(dir)) {
				return f.lookUp(dir, e.Sel.Name)
			}
		}
		if e.Sel.Name == "Name" {
			return f.evaluate(e.X)
		}
	case *ast.CompositeLit:
		if name := fieldOf(e, "Name"); name != nil {
			return f.evaluate(name.Value)
		}
	case *ast.CallExpr:
		return f.evaluateCall(e)
	}
	return Unknown
}

func (f *file) evaluateCall(call *ast.CallExpr) string {
	function, isQualified := call.Fun.(*ast.SelectorExpr)
	if isQualified && hasName(function.X, "configdef") && hasName(function.Sel, "Ref") {
		return refStart + f.evaluate(call.Args[0]) + refEnd
	}
	for i, arg := range call.Args {
		if format := f.evaluate(arg); verb.MatchString(format) {
			return f.format(format, call.Args[i+1:], isQualified && hasName(function.X, "fmt", "fault"))
		}
	}
	return Unknown
}

func (f *file) lookUp(dir, name string) string {
	if d, ok := f.names[dir+"."+name]; ok {
		return d.in.evaluate(d.value)
	}
	return Unknown
}

// format fills in the arguments. With losesRefs, only a wrapped error keeps its marks.
func (f *file) format(format string, args []ast.Expr, losesRefs bool) string {
	position := 0
	return verb.ReplaceAllStringFunc(format, func(v string) string {
		if v == "%%" {
			return "%"
		}
		position++
		if index, err := strconv.Atoi(verb.FindStringSubmatch(v)[1]); err == nil {
			position = index
		}
		text := Unknown
		if position <= len(args) {
			text = f.evaluate(args[position-1])
		}
		if losesRefs && !strings.HasSuffix(v, "w") {
			text = withoutRefs.Replace(text)
		}
		if strings.HasSuffix(v, "q") {
			return `"` + text + `"`
		}
		return text
	})
}
