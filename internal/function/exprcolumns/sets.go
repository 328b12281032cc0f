package exprcolumns

import (
	"maps"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/parser"
)

// SplitSets returns a mapping without its calls of with, and a text for each column that these
// set. Two mappings give a column the same values if its texts are equal. A call that computes its
// names stays in rest.
func SplitSets(text string) (rest string, sets map[string]string) {
	root := Parse(text)
	if root == nil {
		return text, nil
	}
	var s splitter
	rest, sets = s.split(root)
	if s.hasFailed {
		return text, nil
	}
	return rest, sets
}

type splitter struct{ hasFailed bool }

func (s *splitter) print(e ast.Expr) string {
	text, err := parser.Unparse(e, nil)
	s.hasFailed = s.hasFailed || err != nil
	return "(" + text + ")"
}

func (s *splitter) split(e ast.Expr) (rest string, sets map[string]string) {
	call := e.AsCall()
	switch args := call.Args(); {
	case call.FunctionName() == operators.Conditional:
		condition := s.print(args[0])
		yes, yesSets := s.split(args[1])
		no, noSets := s.split(args[2])
		sets = maps.Clone(yesSets)
		maps.Copy(sets, noSets)
		for column := range sets {
			sets[column] = "(" + condition + " ? " + yesSets[column] + " : " + noSets[column] + ")"
		}
		return "(" + condition + " ? " + yes + " : " + no + ")", sets
	case isEdit(call):
		rest, sets = s.split(call.Target())
		if call.FunctionName() == "with" && hasConstantNames(args[0]) {
			for _, entry := range args[0].AsMap().Entries() {
				column, _ := ConstantText(entry.AsMapEntry().Key())
				if entry.AsMapEntry().IsOptional() {
					sets[column] += "?"
				}
				sets[column] += s.print(entry.AsMapEntry().Value())
			}
			return rest, sets
		}
		var texts []string
		for _, arg := range args {
			texts = append(texts, s.print(arg))
		}
		return rest + "." + call.FunctionName() + "(" + strings.Join(texts, ", ") + ")", sets
	}
	return s.print(e), map[string]string{}
}

func hasConstantNames(e ast.Expr) bool {
	for _, entry := range e.AsMap().Entries() {
		if _, isConstant := ConstantText(entry.AsMapEntry().Key()); !isConstant {
			return false
		}
	}
	return e.Kind() == ast.MapKind
}
