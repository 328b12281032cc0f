package mysqlcdc

import (
	"slices"
	"strings"

	"github.com/pingcap/tidb/pkg/parser/ast"

	"github.com/millrace/millrace/connectors/record"
)

// unfilled lists the columns in which an ALTER TABLE gives existing rows values that no event contains. If the table's
// definition is known, events contain constant defaults, and catalogTable.rename finds the renamed columns.
func (h *history) unfilled(specs []*ast.AlterTableSpec, known bool) (names []string) {
	for _, s := range specs {
		if s.Tp == ast.AlterTableRenameColumn && !known && s.OldColumnName.Name.L != s.NewColumnName.Name.L {
			names = append(names, s.NewColumnName.Name.O)
		}
		for _, d := range s.NewColumns {
			lacks := false
			switch s.Tp {
			case ast.AlterTableAddColumns:
				c := h.column(&catalogTable{}, d)
				lacks = computed(c) || !c.HasDefault && slices.ContainsFunc(d.Options, isDefaultExpression) ||
					!known && (c.HasDefault || !c.Nullable)
			case ast.AlterTableModifyColumn, ast.AlterTableChangeColumn: // its expression may be another one
				lacks = h.column(&catalogTable{}, d).Generated ||
					!known && s.OldColumnName != nil && !strings.EqualFold(s.OldColumnName.Name.O, d.Name.Name.O)
			default:
			}
			if lacks {
				names = append(names, d.Name.Name.O)
			}
		}
	}
	return names
}

// computed reports whether the server gives existing rows a value for a new column that its definition does not tell.
func computed(c record.Column) bool {
	c.Added = true
	_, told := c.FilledWith()
	return !told && (c.Generated || c.HasDefault || !c.Nullable)
}

func isDefaultExpression(o *ast.ColumnOption) bool {
	literal, ok := o.Expr.(ast.ValueExpr)
	return o.Tp == ast.ColumnOptionDefaultValue && (!ok || literal.GetValue() != nil)
}
