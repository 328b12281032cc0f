package remask

import (
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/parser"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// A document is a single column, which would become NULL as a whole. So where the steps only edit
// its members, this file treats it as a row, and applies the package's rules to each member.

// memberSteps returns the steps of a derivation as they apply to the members of its document.
func memberSteps(d *derivation) (_ []Step, ok bool) {
	switch {
	case d.isGone:
		return nil, false
	case d.unpassed != nil:
		steps, ok := memberSteps(d.unpassed)
		return append(steps, Step{Function: d.opaque}), ok
	case d.formula == nil:
		return nil, !d.isEdited
	}
	f := d.formula
	if f.isInexact || f.seesText || len(f.inputs) != 1 || f.inputs[f.column] == nil {
		return nil, false
	}
	steps, ok := memberSteps(f.inputs[f.column])
	text := memberMapping(exprcolumns.Parse(f.text), f.column)
	if m := parseMapping(text); m.isOpaque || m.filters {
		return nil, false
	}
	return append(steps, Step{Mapping: text}), ok
}

// memberMapping turns a term that reads only one column into a mapping of that column's members. It
// returns "" for an unknown form, and may change e.
func memberMapping(e ast.Expr, column string) string {
	if e == nil {
		return ""
	}
	call, args := e.AsCall(), e.AsCall().Args()
	switch {
	case e.AsIdent() == "row":
		return "row"
	case call.FunctionName() == operators.Conditional:
		return "(" + withColumnAsRow(args[0], column) + ") ? (" + memberMapping(args[1], column) + ") : (" +
			memberMapping(args[2], column) + ")"
	case call.FunctionName() == "change":
		return withColumnAsRow(args[1], column)
	case call.FunctionName() == "with" && args[0].AsMap().Size() == 1:
		return withColumnAsRow(args[0].AsMap().Entries()[0].AsMapEntry().Value(), column)
	}
	return ""
}

// withColumnAsRow returns the text of an expression with row in place of row.COLUMN.
func withColumnAsRow(e ast.Expr, column string) string {
	var uses []ast.Expr // replaced after the walk, because a member can have the column's name
	ast.PostOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
		if of, name := exprcolumns.NamedMember(e); of != nil && of.AsIdent() == "row" && name == column {
			uses = append(uses, e)
		}
	}))
	for _, use := range uses {
		use.SetKindCase(ast.NewExprFactory().NewIdent(use.ID(), "row"))
	}
	text, _ := parser.Unparse(e, nil) // an empty text does not compile
	return text
}

// memberPolicy returns the policy for the members of a derivation's document, or nil.
func memberPolicy(p *Policy, d *derivation) *Policy {
	steps, ok := memberSteps(d)
	if !ok {
		return nil
	}
	members := &Policy{Steps: steps}
	for _, path := range p.protectedPaths(d.origins[0]) {
		if name, _, _ := strings.Cut(path, "/"); name == "" || strings.Contains(name, ".") {
			return nil // no entry can name it
		}
		members.Protect = append(members.Protect, "*."+path)
	}
	return members
}

// memberUpgrade returns nil unless both policies only edit the members of the same document.
func (u *upgrade) memberUpgrade(d *decision) *upgrade {
	was, now := memberPolicy(u.was.policy, d.was), memberPolicy(u.now.policy, d.now)
	if was == nil || now == nil || u.era.Uncertain || d.was.origins[0] != d.now.origins[0] {
		return nil
	}
	return u.between(routeOf(was), routeOf(now))
}

// editDocument returns nil unless the field is a document whose members can be edited one by one.
func (u *upgrade) editDocument(row storedRow, f *change.Field, d *decision) *change.Field {
	if f.Type != change.JSON {
		return nil
	}
	if !d.knowsMembers {
		d.members, d.knowsMembers = u.memberUpgrade(d), true
	}
	if d.members == nil {
		return nil
	}
	value, ok := d.members.editObjects(storedRow{table: row.table, op: row.op, isDocument: true}, f.Value)
	if !ok {
		return nil
	}
	return &change.Field{Name: f.Name, Type: f.Type, Value: value}
}

// namesMembers reports whether the present mappings name all newly protected members of a column.
func (u *upgrade) namesMembers(d *decision) bool {
	mentions := u.now.mentions()
	isUnnamed := func(path string) bool { return !slices.Contains(mentions, path[strings.LastIndexByte(path, '/')+1:]) }
	return !slices.ContainsFunc(d.was.origins, func(origin column) bool {
		return slices.ContainsFunc(u.newlyProtectedPaths(origin), isUnnamed)
	})
}

// protectedPaths returns the path of each entry of Protect for a column. It is empty for the whole
// value.
func (p *Policy) protectedPaths(c column) (paths []string) {
	for _, entry := range p.Protect {
		if tables, name := SplitProtected(entry); name == c.name && matches(tables, c.table) {
			_, path, _ := strings.Cut(entry, "/")
			paths = append(paths, path)
		}
	}
	return paths
}

// newlyProtectedPaths is protectedPaths without the entries that the era had.
func (u *upgrade) newlyProtectedPaths(c column) []string {
	former := u.was.policy.protectedPaths(c)
	return slices.DeleteFunc(u.now.policy.protectedPaths(c), func(path string) bool {
		return slices.Contains(former, path)
	})
}
