package mysqlcdc

import (
	"slices"
	"strings"

	"github.com/pingcap/tidb/pkg/parser/ast"

	"github.com/millrace/millrace/connectors/record"
)

// rewritten lists the columns whose stored values may differ after a change of the table's definition. The binlog has
// no events for such values. It matches columns by name: renamed columns cause a new read anyway.
func rewritten(before, after *catalogTable) (names []string) {
	var generated []string
	for i := range after.columns {
		now := &after.columns[i]
		if at := before.index(now.Name); at >= 0 && !keepsValues(&before.columns[at], now) {
			names = append(names, now.Name)
		} else if now.Generated {
			generated = append(generated, now.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return append(names, generated...) // they may depend on a column that is not captured
}

// mayRewrite is rewritten for a table whose earlier definition is unknown. allColumns stands for unnamed columns.
func mayRewrite(specs []*ast.AlterTableSpec) (names []string) {
	for _, s := range specs {
		switch {
		case s.Tp == ast.AlterTableModifyColumn || s.Tp == ast.AlterTableChangeColumn:
			names = append(names, s.NewColumns[0].Name.Name.O)
		case s.Tp == ast.AlterTableOption && slices.ContainsFunc(s.Options, converts),
			s.Tp == ast.AlterTableAddConstraint && s.Constraint.Tp == ast.ConstraintPrimaryKey:
			names = append(names, allColumns)
		}
	}
	return names
}

const allColumns = "*"

// keepsValues reports whether every value of a column certainly survives a new definition. It assumes the most lenient
// sql_mode, in which the server rounds, cuts and replaces values that do not fit.
func keepsValues(was, now *record.Column) bool {
	if was.Nullable && !now.Nullable || !was.AutoIncrement && now.AutoIncrement { // NULL and 0 get other values
		return false
	}
	if !was.Generated && now.Generated {
		return false
	}
	if was.Charset != now.Charset && !holdsCharset(now.Charset, was.Charset) {
		return false
	}
	if strings.EqualFold(was.Type, now.Type) && len(was.Values) == 0 && was.Charset == now.Charset {
		return true
	}
	if printedTypes[was.Type] != nil || printedTypes[now.Type] != nil {
		return was.Type == now.Type
	}
	if from, to := slices.Index(integers, was.Family), slices.Index(integers, now.Family); from >= 0 && to >= 0 {
		return was.Unsigned == now.Unsigned && to >= from || was.Unsigned && to > from
	}
	same := was.Family == now.Family
	switch was.Family {
	case record.FamilyDecimal:
		return same && now.Scale >= was.Scale && now.Length-now.Scale >= was.Length-was.Scale &&
			(was.Unsigned || !now.Unsigned)
	case record.FamilyTime, record.FamilyDateTime, record.FamilyTimestamp:
		return same && now.Scale >= was.Scale
	case record.FamilyBit:
		return same && now.Length >= was.Length
	case record.FamilyEnum, record.FamilySet: // the order of a SET's members is part of its text
		return same && len(now.Values) >= len(was.Values) && slices.Equal(now.Values[:len(was.Values)], was.Values)
	case record.FamilyChar, record.FamilyVarchar, record.FamilyText: // CHAR drops trailing spaces
		return (same || now.Family == record.FamilyVarchar || now.Family == record.FamilyText) && holdsLength(was, now)
	case record.FamilyBinary, record.FamilyVarbinary, record.FamilyBlob: // BINARY pads with zeros
		return (now.Family == record.FamilyVarbinary || now.Family == record.FamilyBlob) && holdsLength(was, now)
	case record.FamilyGeometry:
		return same
	default:
		return false
	}
}

var integers = []record.Family{
	record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt,
}

// holdsCharset reports whether character set to has all characters of from.
func holdsCharset(to, from string) bool {
	utf8mb3 := func(name string) bool { return name == "utf8" || name == "utf8mb3" }
	return to == "utf8mb4" && (utf8mb3(from) || from == "latin1") || utf8mb3(to) && utf8mb3(from)
}

// holdsLength reports whether the longest value of was fits into now. TEXT types limit bytes, the others characters.
func holdsLength(was, now *record.Column) bool {
	limit := func(c *record.Column) (n int64, bytes bool) {
		if c.Family != record.FamilyText && c.Family != record.FamilyBlob {
			return int64(c.Length), false
		}
		if size, ok := textBytes[strings.Replace(c.Type, "blob", "text", 1)]; ok {
			return int64(size), true
		}
		return 1 << 40, true // no value is long enough to outgrow LONGTEXT
	}
	from, fromBytes := limit(was)
	to, toBytes := limit(now)
	if toBytes && now.Charset != "" && (!fromBytes || was.Charset == "latin1" && now.Charset != "latin1") {
		from *= int64(widthOf(now.Charset))
	}
	return to >= from || to == 1<<40
}

// mayDropRows reports whether ALTER IGNORE TABLE can delete rows: those that violate a new or narrower constraint.
func mayDropRows(specs []*ast.AlterTableSpec) bool {
	return len(mayRewrite(specs)) > 0 || slices.ContainsFunc(specs, func(s *ast.AlterTableSpec) bool {
		return s.Tp == ast.AlterTableAddConstraint || s.Tp == ast.AlterTableAddColumns
	})
}
