package cutover

import (
	"context"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// catalogIndexesQuery returns name, uniqueness, validity, the columns of an ordinary index as
// lines, the comment, and whether the index is the primary key.
var catalogIndexesQuery = tableQuery{
	mysql: `SELECT index_name, 1-MAX(non_unique), 1,
  IF(MAX(index_type) IN ('BTREE','HASH') AND COUNT(column_name)=COUNT(*),
    GROUP_CONCAT(column_name ORDER BY seq_in_index SEPARATOR 0x0a), ''), MAX(index_comment), index_name='PRIMARY'
FROM information_schema.statistics WHERE table_schema=? AND table_name=? GROUP BY index_name`,
	postgres: `SELECT relname, indisunique::int, indisvalid::int,
  (SELECT string_agg(attname, chr(10) ORDER BY n) FROM unnest(indkey) WITH ORDINALITY k(number, n)
    JOIN pg_attribute ON attrelid=indrelid AND attnum=number
    HAVING strpos(pg_get_indexdef(indexrelid)||';',
      'btree ('||string_agg(quote_ident(attname), ', ' ORDER BY n)||');')>0), obj_description(indexrelid, 'pg_class'),
  indisprimary::int
FROM pg_index JOIN pg_class c ON c.oid=indexrelid WHERE indrelid=to_regclass($1)`,
}

const (
	mysqlIdentifier = "`(?:[^`]|``)+`"
	pgIdentifier    = `(?:"(?:[^"]|"")+"|[^ ."(),]+)`
)

var (
	pgIndexSQL = regexp.MustCompile(`(?s)^CREATE (?:UNIQUE )?INDEX ` + pgIdentifier + ` ON (?:ONLY )?(?:` +
		pgIdentifier + `\.)?` + pgIdentifier + ` (USING .*)$`)
	mysqlIndexSQL = regexp.MustCompile(`(?s)^\s*(\w+ )?KEY ` + mysqlIdentifier + ` ?(\(.*?),?$`)
	// indexPartSQL matches a column, a prefix length, a direction, and the separator after them.
	indexPartSQL = regexp.MustCompile(`^(` + mysqlIdentifier + `|` + pgIdentifier +
		`)(?:\((\d+)\))?(?: \w+_pattern_ops)?( DESC)?(?: NULLS \w+)?(, ?|\)(?: USING \w+)?` +
		`(?: COMMENT '(?:[^'\\]|''|\\.)*')?$)`)
	shortTextType = regexp.MustCompile(`^character varying\([1-5]?\d?\d\)$`)
	longMySQLType = regexp.MustCompile(`text$|blob$|^var\w+\((\d{4,}|[7-9]\d\d)\)$`)
)

// indexPart is a column of an index. prefix is a number of characters, or empty for the whole value.
type indexPart struct{ column, prefix, direction string }

// splitIndex returns the keyword before INDEX and the text after the table's name. body is empty for an unknown form.
func splitIndex(x connectors.Index) (keyword, body string) {
	if m := mysqlIndexSQL.FindStringSubmatch(x.SQL); m != nil {
		return m[1], m[2]
	}
	if x.Unique {
		keyword = "UNIQUE "
	}
	if m := pgIndexSQL.FindStringSubmatch(x.SQL); m != nil {
		body = m[1]
	}
	return keyword, body
}

// indexParts returns the columns of a B-tree index without expressions and conditions, or nil for any other index.
func indexParts(x connectors.Index) (parts []indexPart) {
	if x.SQL == "" {
		for _, name := range x.Columns {
			parts = append(parts, indexPart{column: name})
		}
		return parts
	}
	keyword, body := splitIndex(x)
	list, ok := strings.CutPrefix(strings.TrimPrefix(body, "USING btree "), "(")
	if !ok || keyword != "" && keyword != "UNIQUE " {
		return nil
	}
	for list != "" {
		m := indexPartSQL.FindStringSubmatch(list)
		if m == nil {
			return nil
		}
		parts, list = append(parts, indexPart{unquoteIdentifier(m[1]), m[2], m[3]}), list[len(m[0]):]
	}
	return parts
}

func unquoteIdentifier(name string) string {
	if len(name) < 2 || name[0] != '"' && name[0] != '`' {
		return name
	}
	return strings.ReplaceAll(name[1:len(name)-1], name[:1]+name[:1], name[:1])
}

// spareName is the name of an object whose own name is taken or too long. It is the same in each run.
func spareName(t *cutoverTable, name string, definition any) string {
	const stemBytes = 54 // PostgreSQL's names have 63 bytes
	stem := t.Name + "_" + name
	return fmt.Sprintf("%s_%08x", strings.ToValidUTF8(stem[:min(len(stem), stemBytes)], ""),
		crc32.ChecksumIEEE(fmt.Append(nil, stem, definition)))
}

var spareSuffix = regexp.MustCompile(`_[0-9a-f]{8}$`)

// isSpareName reports whether a name has the form of spareName's results for a copy.
func isSpareName(table, name string) bool {
	stem := spareSuffix.ReplaceAllString(name, "")
	return stem != name && (strings.HasPrefix(stem, table+"_") || strings.HasPrefix(table, stem))
}

// indexMover gives the copies the indexes of their sources.
type indexMover struct {
	Databases
	session     *ddlSession
	report      *report
	application bool
	// renamed counts the indexes that have a spare name in the target.
	renamed int
}

// moveIndexes creates a table's indexes. With online, it creates only plain ones, and does not block writes.
func (m *indexMover) moveIndexes(ctx context.Context, t *cutoverTable, online bool) error {
	existing, err := m.Target.askCatalog(ctx, catalogIndexesQuery, t.Schema, t.Name)
	if err != nil {
		return err
	}
	existing = m.dropOutdated(ctx, t, existing)
	candidates := existing
	if !online && m.sameDialect() { // the application may use an index by its name, so the sink's own do not replace it
		candidates = slices.DeleteFunc(slices.Clone(existing), func(v []string) bool {
			named := slices.ContainsFunc(t.Definition.Indexes, func(x connectors.Index) bool { return x.Name == v[0] })
			return !named && (v[5] == "1" || strings.HasPrefix(v[0], ownPrefix))
		})
	}
	for _, x := range t.Definition.Indexes {
		// An operator class would prevent a change of the column's type.
		if t.isKey(x) || online && (x.Unique || indexParts(x) == nil || strings.Contains(x.SQL, "_pattern_ops")) {
			continue
		}
		o, names := t.object("index", x.Name), []string{x.Name, spareName(t, x.Name, x)}
		isSame := func(v []string) bool { return v[5] == "1" && v[3] == strings.Join(x.Columns, "\n") }
		if x.Primary && slices.ContainsFunc(existing, isSame) {
			continue
		}
		if x.Primary {
			names = names[1:]
			m.report.leave(t.object("primary key", x.Name), "the copy has another primary key, and a unique index in its place")
		}
		if x.Unique {
			o.Kind = "unique index"
		}
		present, err := m.hasIndex(ctx, t, x, names, candidates)
		if m.Target.Postgres && !m.Source.Postgres && !m.keepsName(ctx, t, x) {
			if !slices.ContainsFunc(existing, func(v []string) bool { return v[0] == x.Name }) {
				m.renamed++
			}
			names = names[len(names)-1:] // MySQL's name is unique only in its table, and could take the name of a later table
		}
		switch statements := m.indexStatements(t, x, names, online); {
		case present || err != nil:
			m.report.note(o, err)
		case len(statements) > 0:
			m.report.note(o, m.createIndex(ctx, statements))
		case indexParts(x) != nil:
			m.report.leave(o, "the copy lacks one of its columns")
		default:
			m.report.leave(o, "the declaration has no translation: "+x.SQL)
		}
	}
	return nil
}

// keepsName reports whether an index of MySQL tries its own name in PostgreSQL, by which an
// application's migrations drop it. MySQL derives the name of an unnamed index from a column.
func (m *indexMover) keepsName(ctx context.Context, t *cutoverTable, x connectors.Index) bool {
	const nameBytes = 63
	if !m.application || len(x.Name) > nameBytes || t.source.find(x.Name) != nil {
		return false
	}
	const query = "SELECT 1 FROM information_schema.tables WHERE table_schema=? AND LOWER(table_name)=LOWER(?)"
	tables, err := m.Source.texts(ctx, query, t.Table.Database, x.Name)
	return err == nil && len(tables) == 0
}

// isKey reports whether an index is the primary key of both the source and the copy. The copy's key is another one
// with REPLICA IDENTITY USING INDEX.
func (t *cutoverTable) isKey(x connectors.Index) bool {
	return x.Primary && coversKey(t.CopiedTable, x)
}

// ownIndexComment matches the results of indexComment, which mark the indexes that CreateIndexes has created.
var ownIndexComment = regexp.MustCompile(`^millrace [0-9a-f]{8}$`)

func indexComment(x connectors.Index) string {
	return fmt.Sprintf("millrace %08x", crc32.ChecksumIEEE(fmt.Append(nil, x.Name, x.Unique, x.Columns, x.SQL)))
}

// dropOutdated drops the indexes that an earlier run has created, and that the source no longer has. They could reject
// long values that the source now accepts. It returns the remaining indexes.
func (m *indexMover) dropOutdated(ctx context.Context, t *cutoverTable, existing [][]string) [][]string {
	return slices.DeleteFunc(existing, func(v []string) bool {
		name, comment := v[0], v[4]
		wanted := slices.ContainsFunc(t.Definition.Indexes, func(x connectors.Index) bool {
			return indexComment(x) == comment
		})
		if wanted || !ownIndexComment.MatchString(comment) || t.Reshaped != "" { // another shard may still have it
			return false
		}
		err := m.dropIndex(ctx, t, name)
		if err != nil {
			m.report.note(t.object("outdated index", name), err)
		}
		return err == nil
	})
}

func (m *indexMover) dropIndex(ctx context.Context, t *cutoverTable, name string) error {
	if m.Target.Postgres {
		return m.session.exec(ctx, "DROP INDEX CONCURRENTLY "+m.Target.identifier(t.Schema, name))
	}
	return m.session.exec(ctx, "ALTER TABLE "+t.quoted+" DROP INDEX "+m.Target.identifier(name))
}

// indexStatement creates an index. PostgreSQL needs a second statement for its comment.
type indexStatement struct{ create, comment string }

// createIndex tries the next form only if the target cannot use the previous one. After any other error, PostgreSQL
// may have kept an invalid index.
func (m *indexMover) createIndex(ctx context.Context, statements []indexStatement) (err error) {
	for _, statement := range statements {
		if err = m.session.exec(ctx, statement.create); err == nil && statement.comment != "" {
			return m.session.exec(ctx, statement.comment)
		}
		if err == nil || m.Target.Postgres && !unsupportedDDL(err) {
			break
		}
	}
	return err
}

// hasIndex reports whether the copy has an index. It drops the invalid rest of an interrupted attempt.
func (m *indexMover) hasIndex(ctx context.Context, t *cutoverTable, x connectors.Index, names []string,
	existing [][]string,
) (bool, error) {
	for _, v := range existing {
		named, unique, valid, columns := slices.Contains(names, v[0]), v[1] == "1", v[2] == "1", v[3]
		same := x.SQL == "" && strings.EqualFold(columns, strings.Join(x.Columns, "\n"))
		switch {
		case valid && unique == x.Unique && (same || named && (x.SQL != "" || columns == "")):
			return true, nil
		case named && !valid:
			if err := m.dropIndex(ctx, t, v[0]); err != nil {
				return false, err
			}
		}
	}
	return false, nil
}

// indexStatements returns the ways to create an index, the most faithful first.
func (m *indexMover) indexStatements(t *cutoverTable, x connectors.Index, names []string, online bool,
) (list []indexStatement) {
	keyword, body := splitIndex(x)
	var bodies []string
	if m.sameDialect() && body != "" {
		bodies = append(bodies, body)
	}
	create := "CREATE " + keyword + "INDEX "
	if online {
		create += "CONCURRENTLY "
	}
	for _, body := range slices.Compact(append(bodies, m.indexBodies(t, x)...)) {
		for _, name := range names {
			statement := create + m.Target.identifier(name) + " ON " + t.quoted
			if !m.Target.Postgres { // CREATE INDEX would need a further privilege
				statement = "ALTER TABLE " + t.quoted + " ADD " + keyword + "INDEX " + m.Target.identifier(name)
			}
			s, comment := indexStatement{create: statement + " " + body}, m.Target.literal(indexComment(x))
			if online && m.Target.Postgres {
				s.comment = "COMMENT ON INDEX " + m.Target.identifier(t.Schema, name) + " IS " + comment
			} else if online {
				s.create += " COMMENT " + comment
			}
			list = append(list, s)
		}
	}
	return list
}

// indexBodies translates the columns of an index. The second form is for MySQL, which cannot index long values.
func (m *indexMover) indexBodies(t *cutoverTable, x connectors.Index) []string {
	const keyCharacters = 700 // InnoDB's keys have 3,072 bytes
	var whole, short []string
	parts := indexParts(x)
	for _, p := range parts {
		c := t.target.find(p.column)
		if c == nil {
			return nil
		}
		part := m.Target.identifier(c.name)
		// Queries cannot use PostgreSQL's index on a prefix, so a short column is indexed whole.
		if m.Target.Postgres && p.prefix != "" && (x.Unique || !shortTextType.MatchString(c.declared)) {
			part = "substr(" + part + ", 1, " + p.prefix + ")"
		}
		whole = append(whole, part+p.direction)
		switch {
		case m.Target.Postgres || !longMySQLType.MatchString(c.declared):
		case x.Unique:
			part = "(SHA2(" + part + ", 256))" // a unique prefix would reject values that the source accepts
		default:
			part += "(" + strconv.Itoa(min(191, keyCharacters/len(parts))) + ")"
		}
		short = append(short, part+p.direction)
	}
	if len(parts) == 0 {
		return nil
	}
	return []string{"(" + strings.Join(whole, ", ") + ")", "(" + strings.Join(short, ", ") + ")"}
}
