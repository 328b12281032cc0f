package derive

import (
	"slices"
	"strings"

	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/parser"

	"github.com/millrace/millrace/internal/verify"
)

// footprint describes the use that row mappings make of a row. They pass all other columns on
// unchanged, or drop the whole row.
type footprint struct {
	// reads are the columns that the results depend on. writes may be set, added or removed.
	reads, writes []string
	// masks has the written columns that get a constant or their own hash. Unless computes is set,
	// the mappings remove all other written columns, and keep each row.
	masks    map[string]verify.Mask
	computes bool
}

// otherVariables have values that the row's named columns do not determine.
var otherVariables = []string{
	"row", "key", "before", "changed", "op", "origin", "snapshot", "transaction", "commit_time", "context",
}

// conditions are the functions that return only true or false.
var conditions = []string{
	operators.Equals, operators.NotEquals, operators.Less, operators.LessEquals, operators.Greater,
	operators.GreaterEquals, operators.LogicalAnd, operators.LogicalOr, operators.LogicalNot, operators.In,
	"has", "contains", "startsWith", "endsWith", "matches",
}

// add extends the footprint by a later row mapping. All add methods return false for an unsupported
// expression, and the caller must then discard the footprint.
func (f *footprint) add(text string) bool {
	p, err := parser.NewParser(parser.EnableOptionalSyntax(true)) // without macros, has stays a call
	if err != nil {
		return false
	}
	tree, problems := p.Parse(common.NewTextSource(text))
	return len(problems.GetErrors()) == 0 && f.addResult(tree.Expr())
}

func (f *footprint) addResult(e ast.Expr) bool {
	call := e.AsCall()
	_, isColumn := columnOf(e) // an input is never an object, so it cannot replace the row
	isVerdict := e.Kind() == ast.LiteralKind || e.AsIdent() == "keep" || e.AsIdent() == "drop"
	switch {
	case call.FunctionName() == operators.Conditional:
		f.computes = true
		return f.addReads(call.Args()[0]) && f.addResult(call.Args()[1]) && f.addResult(call.Args()[2])
	case isColumn || isVerdict || slices.Contains(conditions, call.FunctionName()):
		f.computes = true
		return f.addReads(e)
	}
	return f.addEdits(e)
}

// addEdits takes a chain such as row.change(…).without(…).
func (f *footprint) addEdits(e ast.Expr) bool {
	call := e.AsCall()
	if !call.IsMemberFunction() {
		return e.AsIdent() == "row"
	}
	if !f.addEdits(call.Target()) {
		return false
	}
	switch name, args := call.FunctionName(), call.Args(); {
	case name == "change" && len(args) == 2:
		f.addMask(args[0], args[1])
		return f.addWrites(args[0]) && f.addReads(args[1])
	case name == "without" && len(args) == 1:
		if args[0].Kind() == ast.ListKind {
			args = args[0].AsList().Elements()
		}
		return f.addWrites(args...)
	case name == "rename" && len(args) == 2:
		from, _ := textOf(args[0])
		f.reads, f.computes = append(f.reads, from), true
		return f.addWrites(args...)
	case name == "with" && len(args) == 1 && args[0].Kind() == ast.MapKind:
		f.computes = true
		return !slices.ContainsFunc(args[0].AsMap().Entries(), func(entry ast.EntryExpr) bool {
			return !f.addWrites(entry.AsMapEntry().Key()) || !f.addReads(entry.AsMapEntry().Value())
		})
	}
	return false
}

func (f *footprint) addMask(column, value ast.Expr) {
	name, _ := textOf(column)
	text, isText := textOf(value)
	mask := verify.Mask{Text: text}
	if call := value.AsCall(); call.FunctionName() == "sha256" && len(call.Args()) == 1 {
		hashed := call.Args()[0].AsSelect()
		mask.Hash = hashed.Operand().AsIdent() == "row" && hashed.FieldName() == name
	}
	if !isText && !mask.Hash || strings.Contains(text, "\x00") {
		f.computes = true
		return
	}
	if f.masks == nil {
		f.masks = map[string]verify.Mask{}
	}
	f.masks[name] = mask
}

func (f *footprint) addWrites(names ...ast.Expr) bool {
	for _, e := range names {
		switch name, ok := textOf(e); {
		case !ok:
			return false
		case slices.Contains(f.writes, name):
			f.computes = true
		default:
			f.writes = append(f.writes, name)
		}
	}
	return true
}

func (f *footprint) addReads(root ast.Expr) bool {
	unnamed := 0 // the uses of variables, without the ones that name a column of the row
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		if name, ok := columnOf(e); ok {
			f.reads = append(f.reads, name)
			unnamed--
		} else if slices.Contains(otherVariables, strings.TrimPrefix(e.AsIdent(), ".")) {
			unnamed++
		}
	}))
	return unnamed == 0
}

// columnOf returns the name in row.name, row.?name, row["name"] and "name" in row.
func columnOf(e ast.Expr) (name string, ok bool) {
	if e.Kind() == ast.SelectKind {
		return e.AsSelect().FieldName(), e.AsSelect().Operand().AsIdent() == "row"
	}
	switch args := e.AsCall().Args(); e.AsCall().FunctionName() {
	case operators.Index, operators.OptIndex, operators.OptSelect:
		name, ok = textOf(args[1])
		return name, ok && args[0].AsIdent() == "row"
	case operators.In:
		name, ok = textOf(args[0])
		return name, ok && args[1].AsIdent() == "row"
	}
	return "", false
}

func textOf(e ast.Expr) (text string, ok bool) {
	if e.Kind() == ast.LiteralKind {
		text, ok = e.AsLiteral().Value().(string)
	}
	return text, ok
}
