package migration

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
)

const mysqlIdentifier = "`(?:[^`]|``)+`"

var (
	firstIdentifier = regexp.MustCompile(mysqlIdentifier)
	mysqlReference  = regexp.MustCompile(`\) REFERENCES (` + mysqlIdentifier + `) \(`)
	mysqlCounter    = regexp.MustCompile(`^([^']*?) AUTO_INCREMENT=\d+`)
	mysqlCollation  = regexp.MustCompile(`^[^']* COLLATE=(\w+)`)
	mysqlDefiner    = regexp.MustCompile("^(CREATE(?: ALGORITHM=\\w+)?) DEFINER=(?:`[^`]*`|[^ `])+")
	// mysqlColumn matches a column's type, its character set, its collation and its next attribute.
	mysqlColumn = regexp.MustCompile(`^( \w+(?:\((?:'(?:[^'\\]|\\.)*'|[^')])*\))?(?: unsigned)?(?: zerofill)?)` +
		`( CHARACTER SET \w+)?( COLLATE \w+)?( NOT NULL| GENERATED ALWAYS)?`)
)

func mysqlQuote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// mysqlObjects returns the kind, name and table of each object in the current database.
const mysqlObjects = `SELECT IF(table_type IN ('VIEW','SEQUENCE'), CONCAT(table_type), 'TABLE'), table_name, ''
FROM information_schema.tables WHERE table_schema=DATABASE() AND LEFT(table_name, 9)<>'millrace_';
SELECT routine_type, routine_name, '' FROM information_schema.routines WHERE routine_schema=DATABASE();
SELECT 'TRIGGER', trigger_name, event_object_table FROM information_schema.triggers WHERE trigger_schema=DATABASE()
ORDER BY action_order;
SELECT 'EVENT', event_name, '' FROM information_schema.events WHERE event_schema=DATABASE()`

// MySQLReader reads the parts of a session's current database, under the target's names.
type MySQLReader struct {
	Query    Query
	Database string
	Places   Places
	// Reads reports whether a table needs more than its name.
	Reads func(table string) bool
	// IsDenied reports whether an error is a missing privilege.
	IsDenied func(error) bool
}

// Read returns the parts. A part has no definition if the user may not read it.
func (r MySQLReader) Read(ctx context.Context) (parts []*Part, err error) {
	for statement := range strings.SplitSeq(mysqlObjects, ";") {
		objects, err := r.Query(ctx, statement)
		if err != nil {
			return nil, err
		}
		for _, v := range objects {
			found, err := r.readObject(ctx, v[0], v[1], v[2])
			if err != nil {
				return nil, err
			}
			parts = append(parts, found...)
		}
	}
	return parts, nil
}

func (r MySQLReader) place(table string) Name { return r.Places.of(Name{r.Database, table}) }

func (r MySQLReader) readObject(ctx context.Context, word, name, table string) ([]*Part, error) {
	at := r.place(name)
	if word == "TABLE" && !r.Reads(at.String()) {
		return []*Part{{Kind: kindTable, Table: at.String(), Schema: at.Schema}}, nil
	}
	rows, err := r.Query(ctx, "SHOW CREATE "+word+" "+mysqlQuote(name))
	if err != nil && (word == "TABLE" || !r.IsDenied(err)) {
		return nil, err
	}
	row := append(slices.Concat(rows...), make([]string, 6)...)[1:]
	if word == "TABLE" {
		return parseTable(at, r.relocate(row[0])), nil
	}
	return []*Part{r.program(word, name, table, row)}, nil
}

func (r MySQLReader) relocate(sql string) string {
	sql = strings.ReplaceAll(sql, "nextval("+mysqlQuote(r.Database)+".", "nextval(")
	return mysqlReference.ReplaceAllStringFunc(sql, func(clause string) string {
		parent := unquote(firstIdentifier.FindString(clause), "`")
		return ") REFERENCES " + mysqlQuote(r.place(parent).Table) + " ("
	})
}

// ProgramPrefix begins a statement that stands for the creation of a view, routine, trigger or
// event with its stored settings. The kind and the name follow, each after a blank.
const ProgramPrefix = "CREATE THE SOURCE'S "

// program returns an object outside the tables. row is the result of SHOW CREATE after the name.
func (r MySQLReader) program(word, name, table string, row []string) *Part {
	kinds := map[string]Kind{"VIEW": kindView, "SEQUENCE": kindSequence, "TRIGGER": kindTrigger, "EVENT": kindTrigger}
	p := &Part{Kind: cmp.Or(kinds[word], kindRoutine), Name: name, Schema: r.place("").Schema}
	if table != "" {
		p.Table = r.place(table).String()
	} else {
		p.Name = p.Schema + "." + name
	}
	if p.Kind == kindRoutine {
		p.Name += " " + strings.ToLower(word)
	}
	p.drop = "DROP " + word + " IF EXISTS " + mysqlQuote(name)
	at := slices.IndexFunc(row, func(text string) bool { return strings.HasPrefix(text, "CREATE ") })
	if at >= 0 {
		p.definition = strings.ReplaceAll(mysqlDefiner.ReplaceAllString(row[at], "$1"), mysqlQuote(r.Database)+".", "")
	}
	p.create = ProgramPrefix + word + " " + name
	switch word {
	case "SEQUENCE":
		p.create = p.definition
	case "VIEW":
		p.alter = p.create
	}
	return p
}

// tableParser turns the lines of SHOW CREATE TABLE into parts. Each line is also a clause of ALTER
// TABLE.
type tableParser struct {
	at Name
	// alter begins a statement. collation is the table's default, and key the line of its primary key.
	alter, collation, key string
	parts                 []*Part
}

func parseTable(at Name, declaration string) []*Part {
	body, tail, _ := strings.Cut(declaration, "\n)")
	options, partitions, _ := strings.Cut(mysqlCounter.ReplaceAllString(tail, "$1"), "\n")
	t := tableParser{at: at, alter: "ALTER TABLE " + mysqlQuote(at.Table) + " "}
	if m := mysqlCollation.FindStringSubmatch(options); m != nil {
		t.collation = " COLLATE " + m[1]
	}
	_, t.key, _ = strings.Cut(body, "\n  PRIMARY KEY ")
	t.key, _, _ = strings.Cut(t.key, "\n")
	t.add(kindTable, "", Part{definition: partitions, alter: t.alter + cmp.Or(partitions, "REMOVE PARTITIONING")})
	t.add(kindOptions, "", Part{definition: options, alter: t.alter + "COMMENT=''" + options})
	var columns, indexes string
	for _, line := range strings.Split(body, "\n")[1:] {
		line = strings.TrimSuffix(strings.TrimSpace(line), ",")
		switch name := firstIdentifier.FindString(line); {
		case name == "" || strings.HasPrefix(name, "`millrace_fk_") || strings.HasPrefix(line, "PERIOD "):
		case strings.HasPrefix(line, name):
			columns += name
			t.addColumn(name, line[len(name):])
		case strings.HasPrefix(line, "CONSTRAINT "):
			t.addConstraint(name, line)
		default:
			indexes += name
			t.addIndex(name, line)
		}
	}
	t.add(kindColumnOrder, "", Part{definition: columns})
	t.add(kindIndexOrder, "", Part{definition: indexes})
	return t.parts
}

func (t *tableParser) add(kind Kind, name string, p Part) {
	p.Key, p.Schema, p.object = Key{kind, t.at.String(), name}, t.at.Schema, mysqlQuote(t.at.Table)
	t.parts = append(t.parts, &p)
}

// addColumn adds a column with all its attributes. Its other parts serve only to relax it.
func (t *tableParser) addColumn(name, definition string) {
	modify := t.alter + "MODIFY " + name
	m := append(mysqlColumn.FindStringSubmatch(definition), make([]string, 5)...)
	typ, charset, collation, next, rest := m[1], m[2], m[3], m[4], definition[len(m[0]):]
	declared := definition
	if charset == "" && collation == t.collation { // MySQL would print a repeated default differently
		declared = typ + next + rest
	}
	column := Part{definition: definition, alter: modify + declared}
	switch {
	case next == " GENERATED ALWAYS": // the server makes no stored column virtual
		column.create = t.alter + "DROP COLUMN " + name + ", ADD COLUMN " + name + declared
		expression := Part{definition: rest, drop: modify + typ + charset + collation}
		if strings.Contains(rest, ") VIRTUAL") {
			expression.drop = t.alter + "DROP COLUMN " + name
		}
		t.add(kindExpression, name, expression)
	case next == " NOT NULL" && !strings.Contains(t.key, name) && !strings.HasPrefix(rest, " AUTO_INCREMENT"):
		t.add(kindNotNull, name, Part{definition: next, drop: modify + typ + charset + collation + " NULL" + rest})
	}
	t.add(kindColumn, name, column)
	base, _, _ := strings.Cut(typ, "(")
	if isText := strings.HasSuffix(base, "char") || strings.HasSuffix(base, "text"); isText && column.create == "" {
		t.add(kindCollation, name, Part{definition: cmp.Or(collation, charset, t.collation), alter: modify + typ})
	}
}

func (t *tableParser) addConstraint(name, line string) {
	_, definition, _ := strings.Cut(line, name)
	kind, drop := kindCheck, "DROP CONSTRAINT "
	if strings.HasPrefix(definition, " FOREIGN KEY ") {
		kind, drop = kindForeignKey, "DROP FOREIGN KEY "
	}
	p := Part{definition: definition, create: t.alter + "ADD " + line, drop: t.alter + drop + name}
	t.add(kind, unquote(name, "`"), p)
}

var ownIndexComment = regexp.MustCompile(` COMMENT 'millrace [0-9a-f]{8}'$`)

func (t *tableParser) addIndex(name, line string) {
	line = ownIndexComment.ReplaceAllString(line, "")
	kind, p := kindIndex, Part{
		definition: strings.Replace(line, name, "", 1), create: t.alter + "ADD " + line, identifier: name,
		drop: t.alter + "DROP INDEX " + name, rename: t.alter + "RENAME INDEX " + name + " TO ",
	}
	if strings.HasPrefix(line, "PRIMARY ") {
		kind, name, p.definition, p.drop, p.rename = kindPrimaryKey, "PRIMARY", line, t.alter+"DROP PRIMARY KEY", ""
	} else if strings.HasPrefix(line, "UNIQUE ") {
		kind = kindUnique
	}
	p.alter = p.drop + ", ADD " + line
	t.add(kind, unquote(name, "`"), p)
}
