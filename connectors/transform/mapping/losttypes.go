package mapping

import (
	"bytes"
	"slices"
)

// WithoutLostTypes removes the types of dropped columns from made, a function's version of the Canal message given.
// It returns other values unchanged.
func WithoutLostTypes(given, made []byte) []byte {
	if !bytes.Contains(made, []byte(`"mysqlType"`)) {
		return made
	}
	now, bad := readChange(parse(made))
	if bad != nil || now.wrapper != nil || len(now.rows) == 0 {
		return made
	}
	declared, ok := now.message.member("mysqlType").(*object)
	if !ok || !slices.ContainsFunc(declared.look(), func(m member) bool { return !now.rows[0].(*object).has(m.name) }) {
		return made
	}
	was, bad := readChange(parse(given))
	if bad != nil || len(was.rows) == 0 {
		return made
	}
	out := now.message.copy()
	was.removeTypes(out, now.rows[:1])
	if text, err := encode(nil, out); err == nil && out.member("mysqlType") != declared {
		return text
	}
	return made
}
