package mysqlcdc

import (
	"slices"
	"strings"
)

type queryKind int

const (
	queryOther queryKind = iota // DDL, GRANT and all else: it may change tables
	queryBegin
	queryCommit
	queryRollback
	querySavepoint
	queryXAStart
	queryXACommit
	queryXARollback
	queryDML
)

// statement is what a statement of the log is, as its words tell. What it does to the columns of its tables is for
// history to find out.
type statement struct {
	sql string
	db  string // the session's
	dialect
	kind    queryKind
	verb    string
	partial bool // ROLLBACK TO a savepoint
	// savepoint is the one that it sets or rolls back to.
	savepoint string
	xid       string // of an XA statement
	ddlType   string // Canal's word for it; empty for what Canal has no message for
	// tables are those that it names, the one that Canal names first. A statement on a database has only that one's name.
	tables []tableID
	// apart: it leaves all tables as they are. Where that is not certain it is false.
	apart bool
	// replaces: it is CREATE OR REPLACE, so that a table that had the name is gone.
	replaces bool
	// ignores is set for MariaDB's ALTER IGNORE TABLE, which deletes rows that violate a constraint.
	ignores bool
}

// cursor reads names and words of a statement in turn.
type cursor struct {
	lexer
	at token
	db string // the session's, for names without one
}

func newCursor(sql, db string, d dialect) *cursor {
	c := &cursor{dialect: d, rest: sql, db: db}
	c.step()
	return c
}

func (c *cursor) step() { c.at = c.next() }

// word passes over one of some words, if it is there.
func (c *cursor) word(words ...string) bool {
	if !c.at.is(words...) {
		return false
	}
	c.step()
	return true
}

// words passes over a sequence of words, if the first one is there.
func (c *cursor) words(words ...string) bool {
	found := c.at.is(words[0])
	for _, w := range words {
		if found {
			c.word(w)
		}
	}
	return found
}

// table reads [db.]name. A dot before the name stands for the session's database.
func (c *cursor) table() (id tableID, ok bool) {
	c.word(".")
	if !c.at.isName() {
		return id, false
	}
	id = tableID{c.db, c.at.text}
	if c.step(); c.word(".") && c.at.isName() {
		id = tableID{id.name, c.at.text}
		c.step()
	}
	return id, true
}

// skipSettings passes over MariaDB's SET STATEMENT … FOR, which can precede any statement.
func (c *cursor) skipSettings() {
	for next := c.lexer; c.at.is("SET") && next.next().is("STATEMENT"); next = c.lexer {
		for depth := 0; c.at.kind != tokenEnd && (depth > 0 || !c.word("FOR")); c.step() {
			if c.at.is("(") {
				depth++
			} else if c.at.is(")") {
				depth--
			}
		}
	}
}

// classify reads a statement of a session in database db.
func classify(sql, db string, d dialect) statement {
	if sql == "BEGIN" { // nearly every transaction has it
		return statement{sql: sql, kind: queryBegin, verb: sql}
	}
	c := newCursor(sql, db, d)
	c.skipSettings()
	s := statement{sql: sql, db: db, dialect: d, verb: strings.ToUpper(c.at.text)}
	c.step()
	switch s.verb {
	case "BEGIN":
		s.kind = queryBegin
	case "START":
		if c.word("TRANSACTION") {
			s.kind = queryBegin
		}
	case "COMMIT":
		s.kind = queryCommit
	case "ROLLBACK":
		s.kind = queryRollback
		c.word("WORK")
		if s.partial = c.word("TO"); s.partial {
			c.word("SAVEPOINT")
			s.savepoint = c.at.text
		}
	case "SAVEPOINT":
		s.kind, s.savepoint = querySavepoint, c.at.text
	case "RELEASE":
		s.kind = querySavepoint
	case "XA":
		s.kind = querySavepoint // XA END, XA PREPARE
		switch {
		case c.at.is("START", "BEGIN"):
			s.kind = queryXAStart
		case c.at.is("COMMIT"):
			s.kind = queryXACommit
		case c.at.is("ROLLBACK"):
			s.kind = queryXARollback
		}
		s.xid = xidOf(c.rest, d)
	case "INSERT", "UPDATE", "DELETE", "REPLACE", "LOAD", "CALL", "WITH":
		s.kind = queryDML
	case "CREATE":
		s.create(c)
	case "ALTER":
		s.alter(c)
	case "DROP":
		s.drop(c)
	case "TRUNCATE":
		c.word("TABLE")
		s.one("TRUNCATE", c)
	case "RENAME":
		s.rename(c)
	case "GRANT", "REVOKE", "FLUSH", "ANALYZE", "OPTIMIZE", "REPAIR", "INSTALL", "UNINSTALL", "SET":
		s.apart = true
	}
	return s
}

// xidOf is the name of an XA transaction in the form that the statements share.
func xidOf(text string, d dialect) string {
	tokens := tokensOf(text, d)
	if n := len(tokens) - 2; n > 0 && tokens[n].is("ONE") && tokens[n+1].is("PHASE") {
		tokens = tokens[:n]
	}
	for i := range tokens {
		tokens[i].gap = false
	}
	return strings.ToUpper(textOf(tokens))
}

// one notes a statement on one table, whose name is next.
func (s *statement) one(ddlType string, c *cursor) {
	if id, ok := c.table(); ok {
		s.ddlType, s.tables = ddlType, []tableID{id}
	}
}

// database notes a statement on a database.
func (s *statement) database(c *cursor) {
	s.ddlType, s.tables = "QUERY", []tableID{{db: c.db}}
	if c.at.isName() && !c.at.is("CHARACTER", "CHARSET", "COLLATE", "DEFAULT", "ENCRYPTION", "READ", "COMMENT",
		"UPGRADE") {
		s.tables[0].db = c.at.text
	}
}

// indexOn finds the table of CREATE and DROP INDEX.
func (s *statement) indexOn(ddlType string, c *cursor) {
	for c.step(); c.at.kind != tokenEnd; { // the name may be ON in quotes, which is no word
		if c.word("ON") {
			s.one(ddlType, c)
			return
		}
		c.step()
	}
}

func (s *statement) create(c *cursor) {
	s.replaces = c.words("OR", "REPLACE")
	switch {
	case c.at.is("TEMPORARY"):
		s.apart = true
	case c.word("TABLE"):
		c.words("IF", "NOT", "EXISTS")
		s.one("CREATE", c)
	case c.word("DATABASE", "SCHEMA"):
		c.words("IF", "NOT", "EXISTS")
		s.database(c)
	default:
		for c.word("ONLINE", "OFFLINE", "UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR") {
		}
		if s.apart = !c.at.is("INDEX"); !s.apart { // else a view, a program, a user …
			s.indexOn("CINDEX", c)
		}
	}
}

func (s *statement) drop(c *cursor) {
	for c.word("ONLINE", "OFFLINE") {
	}
	switch {
	case c.word("TABLE", "TABLES"):
		c.words("IF", "EXISTS")
		s.one("ERASE", c)
		for c.word(",") {
			if id, ok := c.table(); ok {
				s.tables = append(s.tables, id)
			}
		}
	case c.word("DATABASE", "SCHEMA"):
		c.words("IF", "EXISTS")
		s.database(c)
	case c.at.is("INDEX"):
		s.indexOn("DINDEX", c)
	default: // a temporary table, a view, a program, a user …
		s.apart = true
	}
}

// wait passes over how long MariaDB waits for a lock.
func (c *cursor) wait() {
	if !c.word("NOWAIT") && c.word("WAIT") {
		c.step()
	}
}

func (s *statement) rename(c *cursor) {
	if !c.word("TABLE", "TABLES") {
		s.apart = true // a user
		return
	}
	c.words("IF", "EXISTS")
	var from []tableID
	for more := true; more; more = c.word(",") {
		old, ok := c.table()
		c.wait()
		id, there := tableID{}, false
		if ok && c.word("TO") {
			id, there = c.table()
		}
		if !there {
			return
		}
		from, s.tables = append(from, old), append(s.tables, id)
	}
	s.ddlType, s.tables = "RENAME", append(s.tables, from...)
}

func (s *statement) alter(c *cursor) {
	for ; c.at.is("ONLINE", "OFFLINE", "IGNORE"); c.step() {
		s.ignores = s.ignores || c.at.is("IGNORE")
	}
	switch {
	case c.word("DATABASE", "SCHEMA"):
		s.database(c)
		return
	case !c.word("TABLE"):
		s.apart = true
		return
	}
	c.words("IF", "EXISTS")
	s.one("ALTER", c)
	c.wait()
	for first, depth := true, 0; s.ddlType != "" && c.at.kind != tokenEnd; first = false {
		switch {
		case depth > 0:
		case first && c.word("ADD"):
			if c.word("CONSTRAINT") && c.at.isName() && !c.at.is("UNIQUE", "PRIMARY", "FOREIGN", "CHECK") {
				c.step()
			}
			if c.at.is("UNIQUE", "PRIMARY", "INDEX", "KEY", "FULLTEXT", "SPATIAL", "VECTOR") {
				s.ddlType = "CINDEX"
			}
		case first && c.word("DROP"):
			if c.at.is("INDEX", "KEY", "CONSTRAINT") {
				s.ddlType = "DINDEX"
			}
		case c.word("RENAME"):
			if !c.at.is("COLUMN", "INDEX", "KEY") {
				c.word("TO", "AS", "=")
				if id, ok := c.table(); ok {
					s.tables = append(s.tables, id)
				}
				if first { // Canal looks at the first part of the statement only
					s.ddlType = "RENAME"
					slices.Reverse(s.tables)
				}
			}
		}
		for ; c.at.kind != tokenEnd; c.step() { // to the next part
			if c.at.is("(") {
				depth++
			} else if c.at.is(")") {
				depth--
			}
			if depth == 0 && c.word(",") {
				break
			}
		}
	}
}

// captured is the first table of the statement that a filter passes, by its stored name.
func (s *statement) captured(f filter, lower bool) (tableID, bool) {
	for _, id := range s.tables {
		if id = id.stored(lower); f.Space(id.db) && (id.name == "" || f.table(id)) {
			return id, true
		}
	}
	return tableID{}, false
}
