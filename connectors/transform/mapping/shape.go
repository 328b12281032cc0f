package mapping

import (
	"slices"

	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/millrace/millrace/internal/format/value"
)

// shape describes an expression's results for all rows of a table. The zero value knows
// nothing, and fits everywhere.
type shape struct {
	// typ is the type of a value that a column can hold, or nil.
	typ *value.Type
	// constant is the result if all rows have the same one, or nil.
	constant ref.Val
	// column names the column that the value is read from. isPassed means that the value is always
	// that column of the variable row.
	column   string
	isPassed bool
	// guard is the ID of a condition whose last result is the column guarded, or 0.
	guard   int64
	guarded string
	// members is not nil for an object. isOpen means that it may have further members.
	members []namedShape
	isOpen  bool
	// item is not nil for a list.
	item *shape
	// isEmpty marks the item of an empty list, and a result that is never reached.
	isEmpty bool
}

// namedShape is a member of an object.
type namedShape struct {
	name string
	shape
}

func shapeOfType(t *value.Type) shape {
	s := shape{typ: t}
	if t != nil && t.Kind == value.Array {
		s.item = &shape{typ: t.Item}
	}
	return s
}

// shapeOfConstant gives a number the digits that it has.
func shapeOfConstant(v ref.Val) shape {
	s := shape{constant: v}
	if own, ok := valueOf(v); ok && own.Kind() != value.Null {
		s.typ = own.Bounded().Type()
	}
	return s
}

// shapeOfRow returns the shape of a variable with a table's columns.
func shapeOfRow(t *value.Table, isPassed bool) shape {
	row := shape{members: make([]namedShape, len(t.Names))}
	for i, name := range t.Names {
		row.members[i] = namedShape{name, shapeOfType(t.Types[i])}
		row.members[i].column, row.members[i].isPassed = name, isPassed
	}
	return row
}

// example returns a value that stands for all results, or nil.
func (s *shape) example() ref.Val {
	switch {
	case s.constant != nil:
		return s.constant
	case s.typ == nil || s.typ.Kind == value.JSON: // a document can be of any kind
		return nil
	case s.typ.Kind == value.Array:
		return celOf(s.typ.Example())
	}
	return &typed{s.typ.Example()}
}

// describe names the shape of an operand for a message.
func (s *shape) describe() string {
	if s.column == "" {
		return describe(s.example())
	}
	return "column " + s.column + " (" + describe(s.example()) + ")"
}

func (s *shape) indexOf(name string) int {
	return slices.IndexFunc(s.members, func(m namedShape) bool { return m.name == name })
}

func (s *shape) member(name string) shape {
	if at := s.indexOf(name); at >= 0 {
		return s.members[at].shape
	}
	return shape{}
}

// with returns the object with a member set. A constant takes the type of the column that it
// replaces, as in SQL's UPDATE.
func (s shape) with(m namedShape) shape {
	s.members = slices.Clone(s.members)
	at := s.indexOf(m.name)
	if at < 0 {
		s.members = append(s.members, m)
		return s
	}
	if was := s.members[at].typ; m.constant != nil && m.typ != nil && was != nil && was.Kind != m.typ.Kind {
		if common := either(s.members[at].shape, m.shape).typ; common != nil && common.Kind == was.Kind {
			m.typ = common
		}
	}
	s.members[at] = m
	return s
}

func (s shape) without(names ...string) shape {
	s.members = slices.DeleteFunc(slices.Clone(s.members), func(m namedShape) bool {
		return slices.Contains(names, m.name)
	})
	return s
}

// chosen returns the shape of a value that only some rows get.
func (s shape) chosen() shape {
	s.constant, s.isPassed = nil, false
	return s
}

// isVerdict reports whether a shape keeps or drops a row, or is NULL.
func (s *shape) isVerdict() bool {
	return s.constant == types.NullValue || s.typ != nil && s.typ.Kind == value.Boolean
}

// either returns the shape of a choice between two results.
func either(a, b shape) shape {
	if a.isEmpty || a.constant == types.NullValue || b.members != nil && a.isVerdict() {
		a, b = b, a
	}
	switch {
	case a.members != nil && (b.isEmpty || b.isVerdict()):
		return a
	case b.isEmpty || b.constant == types.NullValue:
		return a.chosen()
	case a.members != nil && b.members != nil:
		return eitherObject(a, b)
	case a.item != nil && b.item != nil:
		list := shape{item: new(either(*a.item, *b.item))}
		for _, t := range [...]*value.Type{a.typ, b.typ} {
			if t != nil && list.item.typ != nil && list.item.typ.Kind == t.Item.Kind {
				list.typ = t
			}
		}
		return list
	case a.typ == nil || b.typ == nil:
		return shape{}
	}
	t := value.Either(a.operand(), b.operand())
	if t != nil && t.IsLiteral {
		t = value.Plain(value.Text)
	}
	return shapeOfType(t)
}

// operand returns the shape's value for value.Either.
func (s *shape) operand() value.Value {
	if text, ok := native(s.constant).(types.String); ok && s.typ.Kind == value.Text {
		return value.Literal.Read(string(text))
	}
	return s.typ.Example()
}

func eitherObject(a, b shape) shape {
	out := shape{members: make([]namedShape, 0, len(a.members)), isOpen: a.isOpen || b.isOpen}
	for _, m := range a.members {
		switch at := b.indexOf(m.name); {
		case at < 0 && b.isOpen:
			m.shape = shape{}
		case at < 0:
			m.shape = m.chosen()
		case !m.isPassed || !b.members[at].isPassed || m.column != b.members[at].column:
			m.shape = either(m.shape, b.members[at].shape)
		}
		out.members = append(out.members, m)
	}
	for _, m := range b.members {
		if a.indexOf(m.name) < 0 && !a.isOpen {
			out.members = append(out.members, namedShape{m.name, m.chosen()})
		}
	}
	return out
}
