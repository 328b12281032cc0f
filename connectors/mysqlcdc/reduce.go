package mysqlcdc

import "strings"

// essential writes a statement anew with what matters for columns and keys alone, so that the parser need not know all
// that servers do. A part that it does not know itself
// stays as it is: the parser then says that it can't be read.
func essential(in []token) []token {
	r := &reducer{in: in}
	switch {
	case r.keep("CREATE"):
		if r.drop("OR") {
			r.drop("REPLACE")
		}
		if r.at(0).is("TABLE") {
			r.create()
		} else {
			r.index()
		}
	case r.keep("ALTER"):
		r.alter()
	case r.keep("RENAME"):
		r.drop("TABLES", "TABLE")
		r.add("TABLE")
		r.dropIfExists()
		for len(r.in) > 0 {
			if !r.dropWait() {
				r.take(1)
			}
		}
	case r.keep("DROP"):
		for len(r.in) > 0 {
			if !r.dropWait() {
				r.take(1)
			}
		}
	}
	return append(r.out, r.in...)
}

// foreign are types that the parser does not know. Each becomes an ENUM with one member, foreignMark and the type,
// which history turns back.
var foreign = []string{
	"GEOMETRY", "POINT", "LINESTRING", "POLYGON", "MULTIPOINT", "MULTILINESTRING", "MULTIPOLYGON",
	"GEOMETRYCOLLECTION", "GEOMCOLLECTION",
	"INET4", "INET6", "UUID", "XMLTYPE",
}

const foreignMark = "\x01"

// rowIDName is the column of the primary key that MySQL adds to tables without one.
const rowIDName = "my_row_id"

// invisibleMark stands for INVISIBLE, which the parser does not know. Statements' own COLUMN_FORMAT is left out.
var invisibleMark = []string{"COLUMN_FORMAT", "FIXED"}

// national are the first words of types whose text is in utf8mb3 whatever the table's character set.
var national = []string{"NATIONAL", "NCHAR", "NVARCHAR"}

// reducer moves tokens from in to out, or drops them.
type reducer struct{ in, out []token }

func (r *reducer) at(n int) token {
	if n >= len(r.in) {
		return token{}
	}
	return r.in[n]
}

func (r *reducer) take(n int) {
	n = min(n, len(r.in))
	r.out, r.in = append(r.out, r.in[:n]...), r.in[n:]
}

func (r *reducer) skip(n int) { r.in = r.in[min(n, len(r.in)):] }

func (r *reducer) keep(words ...string) bool {
	found := r.at(0).is(words...)
	if found {
		r.take(1)
	}
	return found
}

func (r *reducer) drop(words ...string) bool {
	found := r.at(0).is(words...)
	if found {
		r.skip(1)
	}
	return found
}

func (r *reducer) add(words ...string) {
	for _, w := range words {
		r.out = append(r.out, token{kind: tokenWord, text: w, gap: true})
	}
}

// group is how many tokens a pair of brackets and what it holds have; 0: none is next.
func (r *reducer) group(from int) int {
	if !r.at(from).is("(") {
		return 0
	}
	depth := 0
	for n := from; n < len(r.in); n++ {
		if r.in[n].is("(") {
			depth++
		} else if r.in[n].is(")") {
			if depth--; depth == 0 {
				return n - from + 1
			}
		}
	}
	return len(r.in) - from
}

func (r *reducer) dropIfExists() {
	if r.at(0).is("IF") {
		r.skip(1)
		r.drop("NOT")
		r.drop("EXISTS")
	}
}

// dropWait leaves out how long MariaDB waits for a lock.
func (r *reducer) dropWait() bool {
	if r.drop("NOWAIT") {
		return true
	}
	found := r.drop("WAIT")
	if found {
		r.skip(1)
	}
	return found
}

// name keeps [db.]name.
func (r *reducer) name() {
	if r.drop(".") && len(r.in) > 0 { // .name is one of the session's database
		r.in[0].gap = true
	}
	for r.take(1); r.at(0).is("."); {
		r.take(2)
	}
}

// parts divides tokens at the commas outside of brackets.
func parts(in []token) (out [][]token) {
	depth, from := 0, 0
	for i, t := range in {
		switch {
		case t.is("("):
			depth++
		case t.is(")"):
			depth--
		case depth == 0 && t.is(","):
			out, from = append(out, in[from:i]), i+1
		}
	}
	return append(out, in[from:])
}

func (r *reducer) create() {
	r.take(1)
	if r.at(0).is("IF") {
		r.take(3)
	}
	r.name()
	n := r.group(0)
	if n < 2 || r.at(1).is("LIKE", "SELECT") {
		return
	}
	body := r.in[1 : n-1]
	r.skip(n)
	options := r.in
	r.add("(")
	first := true
	for _, p := range parts(body) {
		part := &reducer{in: p}
		if part.period() {
			continue
		}
		if !part.key() {
			part.column()
		}
		if len(part.out) == 0 {
			continue
		}
		if !first {
			r.add(",")
		}
		first = false
		r.out = append(r.out, part.out...)
	}
	r.add(")")
	r.in = options
	r.options()
}

// options keeps those of a table's options that catalogTable has.
func (r *reducer) options() {
	for len(r.in) > 0 {
		switch {
		// the columns are a query's; or the table keeps what its rows were
		case r.at(0).is("AS", "SELECT", "LIKE", "IGNORE", "REPLACE", "WITH"):
			return
		case r.at(0).is("PARTITION"):
			r.in = nil
		case r.at(0).is("CHARACTER", "CHARSET", "COLLATE", "COMMENT", "ENGINE"):
			if r.take(1); r.out[len(r.out)-1].is("CHARACTER") {
				r.take(1)
			}
			r.keep("=")
			r.take(1)
		default:
			r.skip(1)
		}
	}
}

// key keeps a primary or unique key, and drops other keys and constraints. It reports whether there was one.
func (r *reducer) key() bool {
	n := 0
	if r.at(0).is("CONSTRAINT") {
		if n = 1; !r.at(1).is("PRIMARY", "UNIQUE", "FOREIGN", "CHECK") {
			n = 2
		}
	}
	switch t := r.at(n); {
	case t.is("PRIMARY", "UNIQUE"):
		r.skip(n)
		for len(r.in) > 0 && !r.at(0).is("(") {
			switch {
			case r.at(0).is("IF"):
				r.dropIfExists()
			case r.drop("USING"):
				r.skip(1)
			default:
				r.take(1)
			}
		}
		r.take(r.group(0))
	case n > 0, t.is("INDEX", "KEY", "FULLTEXT", "SPATIAL", "VECTOR", "FOREIGN", "CHECK") &&
		(r.at(n+1).kind == tokenSymbol || !r.at(n+1).is("INT") && r.group(n+1) == 0):
	default:
		return false
	}
	r.in = nil
	return true
}

// column keeps a column's name, its type and what catalogTable has of it.
func (r *reducer) column() {
	r.name()
	r.columnType()
	for len(r.in) > 0 {
		switch {
		case r.keep("UNSIGNED", "SIGNED", "ZEROFILL", "BINARY", "AUTO_INCREMENT", "NULL", "PRIMARY", "KEY",
			"UNIQUE", "FIRST"):
		case r.drop("INVISIBLE"):
			r.add(invisibleMark...)
		case r.drop("ASCII"):
			r.add("CHARACTER", "SET", "latin1")
		case r.drop("UNICODE"):
			r.add("CHARACTER", "SET", "ucs2")
		case r.drop("BYTE"):
			r.add("CHARACTER", "SET", "binary")
		case r.at(0).is("NOT") && r.at(1).is("NULL"), r.at(0).is("CHARSET", "COLLATE", "COMMENT", "AFTER"):
			r.take(2)
		case r.at(0).is("CHARACTER"):
			r.take(3)
		case r.at(0).is("DEFAULT"):
			r.defaultValue()
		case r.at(0).is("AS") && r.at(1).is("("):
			r.skip(1)
			r.skip(r.group(0))
			r.add("AS", "(", "1", ")")
		case r.drop("ON"): // UPDATE and DELETE, with what is done then
			if r.skip(1); r.drop("SET", "NO") {
				r.skip(1)
			} else {
				r.skip(1 + r.group(1))
			}
		case r.at(0).is("AS"): // a column of a table that keeps what its rows were
			return
		case r.at(0).is("NOT", "COLUMN_FORMAT", "STORAGE", "CONSTRAINT"):
			r.skip(2)
		default:
			r.skip(1 + r.group(1))
		}
	}
}

func (r *reducer) columnType() {
	if t := r.at(0); t.is(foreign...) {
		r.skip(1)
		r.add("ENUM", "(")
		r.out = append(r.out, token{kind: tokenText, text: foreignMark + strings.ToLower(t.text)})
		r.add(")")
		return
	}
	utf8 := r.at(0).is(national...)
	switch {
	case r.drop("NATIONAL"):
		r.take(1)
	case r.drop("NCHAR"):
		r.add("CHAR")
	case r.drop("NVARCHAR"):
		r.add("VARCHAR")
	default:
		r.take(1)
	}
	for r.at(0).is("PRECISION", "VARYING", "VARCHAR", "VARBINARY", "CHAR", "CHARACTER") && !r.at(1).is("SET") {
		if utf8 && r.drop("VARCHAR") { // NCHAR VARCHAR
			r.add("VARYING")
			continue
		}
		r.take(1)
	}
	r.take(r.group(0))
	if utf8 {
		r.add("CHARACTER", "SET", "utf8mb3")
	}
}

// period reports whether a part names two columns as a period of time, which leaves them as they are. That of a table
// which keeps what its rows were is another matter.
func (r *reducer) period() bool {
	return r.at(0).is("PERIOD") && (r.at(1).is("FOR") && !r.at(2).is("SYSTEM_TIME") || r.at(1).is("IF"))
}

// defaultValue keeps a default that is a literal or the current time.
func (r *reducer) defaultValue() {
	n := 1
	if r.at(n).is("-", "+") {
		n++
	}
	value := r.at(n)
	if value.kind == tokenWord && strings.HasPrefix(value.text, "_") { // the character set of the literal that follows
		n++
	}
	for n++; n < len(r.in) && !r.in[n].gap && (r.in[n].kind == tokenText || r.in[n].is(".") || r.in[n-1].is(".")); n++ {
	}
	call := r.group(n)
	now := value.is("CURRENT_TIMESTAMP", "NOW", "LOCALTIME", "LOCALTIMESTAMP")
	if value.is("(") {
		n--
		call = r.group(n)
	}
	if call > 0 && !now || value.kind == tokenSymbol {
		r.skip(n + call)
		r.add("DEFAULT", "(", "UUID", "(", ")", ")") // stands for any expression; unfilled looks for one
		return
	}
	r.take(n + call)
}

// neutral are the first words of parts of ALTER TABLE that leave columns and keys as they are.
var neutral = []string{
	"ALGORITHM", "LOCK", "FORCE", "ORDER", "ENABLE", "DISABLE", "UPGRADE", "ENGINE", "AUTO_INCREMENT", "ROW_FORMAT",
	"KEY_BLOCK_SIZE", "STATS_SAMPLE_PAGES", "STATS_PERSISTENT",
	"STATS_AUTO_RECALC", "SECONDARY_ENGINE", "SECONDARY_LOAD", "SECONDARY_UNLOAD", "TABLESPACE", "ENCRYPTION", "WITH",
	"WITHOUT",
}

func (r *reducer) alter() {
	r.drop("ONLINE", "OFFLINE", "IGNORE")
	r.keep("TABLE")
	r.dropIfExists()
	r.name()
	r.dropWait()
	all := parts(r.in)
	r.in = nil
	first := true
	for _, p := range all {
		part := &reducer{in: p}
		part.alteration()
		if len(part.out) == 0 {
			continue
		}
		if !first {
			r.add(",")
		}
		first = false
		r.out = append(r.out, part.out...)
	}
	if first {
		r.add("FORCE")
	}
}

// alteration reduces a part of ALTER TABLE.
func (r *reducer) alteration() {
	whole := r.in
	switch {
	case r.drop("ADD"):
		if r.period() {
			return
		}
		if r.at(0).is("PARTITION", "SYSTEM", "PERIOD") {
			r.out = whole
			return
		}
		if key := (&reducer{in: r.in}); key.key() {
			if len(key.out) > 0 {
				r.add("ADD")
				r.out = append(r.out, key.out...)
			}
			return
		}
		r.add("ADD")
		r.keep("COLUMN")
		r.dropIfExists()
		if r.at(0).is("(") {
			body := r.in[1 : max(r.group(0), 2)-1]
			r.add("(")
			for i, p := range parts(body) {
				if i > 0 {
					r.add(",")
				}
				column := &reducer{in: p}
				column.column()
				r.out = append(r.out, column.out...)
			}
			r.add(")")
			return
		}
		r.column()
	case r.keep("MODIFY"):
		r.keep("COLUMN")
		r.dropIfExists()
		r.column()
	case r.keep("CHANGE"):
		r.keep("COLUMN")
		r.dropIfExists()
		r.name()
		r.column()
	case r.at(0).is("DROP") && r.at(1).is("INDEX", "KEY"):
		r.take(2)
		r.dropIfExists()
		r.take(1)
	case r.at(0).is("DROP") && (&reducer{in: r.in[1:]}).period():
	case r.at(0).is("DROP") && r.at(1).is("FOREIGN", "CHECK", "CONSTRAINT"), r.at(0).is("ALTER") &&
		r.at(1).is("INDEX", "KEY", "CHECK", "CONSTRAINT"), r.at(0).is(neutral...):
	case r.at(0).is("ALTER") && r.at(len(r.in)-1).is("VISIBLE", "INVISIBLE") &&
		!strings.EqualFold(r.at(len(r.in)-3).text, rowIDName): // which then may move
	case r.at(0).is("RENAME") && r.at(1).is("COLUMN", "INDEX", "KEY"):
		r.take(2)
		r.dropIfExists()
		r.out = append(r.out, r.in...)
	default:
		r.out = whole
	}
}

// index keeps CREATE INDEX up to its columns.
func (r *reducer) index() {
	for len(r.in) > 0 && !r.at(0).is("(") {
		switch {
		case r.at(0).is("IF"):
			r.dropIfExists()
		case r.drop("USING"):
			r.skip(1)
		case r.drop("SPATIAL", "FULLTEXT", "VECTOR"):
		default:
			r.take(1)
		}
	}
	r.take(r.group(0))
	r.in = nil
}
