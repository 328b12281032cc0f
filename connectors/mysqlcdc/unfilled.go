package mysqlcdc

import (
	"regexp"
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
	return told && isConverted(&c) || !told && (c.Generated || c.HasDefault || !c.Nullable)
}

var (
	plainNumber = regexp.MustCompile(`^-?(?:0|[1-9]\d*)(?:\.(\d+))?$`)
	plainTimes  = map[record.Family]*regexp.Regexp{
		record.FamilyDate:     regexp.MustCompile(`^\d{4}-\d\d-\d\d()$`),
		record.FamilyTime:     regexp.MustCompile(`^-?\d{2,3}:\d\d:\d\d(?:\.(\d+))?$`),
		record.FamilyDateTime: regexp.MustCompile(`^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.(\d+))?$`),
	}
	// encodedLiteral matches hexadecimal and bit literals, and numbers with an exponent.
	encodedLiteral = regexp.MustCompile(`^(?:0x|[bxX]'|-?[\d.]+e[-+]?\d+$)`)
)

// isConverted reports whether the stored value may differ from the text of a column's default. The server decodes,
// rounds and pads literals, and reads a TIMESTAMP in the session's time zone.
func isConverted(c *record.Column) bool {
	if !c.HasDefault {
		return false
	}
	rounded := func(plain *regexp.Regexp) bool {
		m := plain.FindStringSubmatch(c.Default)
		return m == nil || len(m[1]) > c.Scale
	}
	switch c.Family {
	case record.FamilyVarchar, record.FamilyText:
		return encodedLiteral.MatchString(c.Default)
	case record.FamilyChar:
		return encodedLiteral.MatchString(c.Default) || strings.HasSuffix(c.Default, " ") || printedTypes[c.Type] != nil
	case record.FamilyVarbinary, record.FamilyBlob:
		return encodedLiteral.MatchString(c.Default) || !isASCII([]byte(c.Default))
	case record.FamilyEnum, record.FamilySet:
		return c.Default != "" && !slices.Contains(c.Values, c.Default)
	case record.FamilyDate, record.FamilyTime, record.FamilyDateTime:
		return rounded(plainTimes[c.Family])
	case record.FamilyFloat, record.FamilyDouble:
		return !plainNumber.MatchString(c.Default) || strings.Contains(c.Type, "(")
	default:
		return c.Family != record.FamilyDecimal && !slices.Contains(integers, c.Family) || rounded(plainNumber)
	}
}

func isDefaultExpression(o *ast.ColumnOption) bool {
	literal, ok := o.Expr.(ast.ValueExpr)
	return o.Tp == ast.ColumnOptionDefaultValue && (!ok || literal.GetValue() != nil)
}
