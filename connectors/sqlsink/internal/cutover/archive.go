package cutover

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// entryKey identifies an object in the dumps of two databases.
type entryKey struct {
	// kind is pg_dump's word, such as FK CONSTRAINT. tag is the name, after that of the table for a
	// constraint or trigger.
	kind, schema, tag string
	// overload tells operators apart, whose tags lack the arguments.
	overload string
}

// dumpEntry is an object in the table of contents of pg_dump's archive.
type dumpEntry struct {
	entryKey
	create, drop string
	// catalogID has the OIDs of the object's catalog and of the object.
	catalogID string
	// revoke follows create. It removes the new object's privileges that the source does not grant.
	revoke string
	// needs are the entries that must exist before this one, and users is the inverse.
	needs, users []*dumpEntry
	// parent is set for a partition.
	parent *dumpEntry
}

// schemaDump has the objects of a database, in an order in which they can be created.
type schemaDump struct {
	entries []*dumpEntry
	byKey   map[entryKey]*dumpEntry
	// namesNotNull is true if the server has names for NOT NULL constraints.
	namesNotNull bool
}

// The versions of the archive's format that parseArchive knows: those of pg_dump 12 to 18.
const archiveOldest, archiveNewest = 14, 16

var errArchive = errors.New("the output of pg_dump is not a complete archive")

// archiveReader reads the custom format of pg_dump. After an error, it returns zero values.
type archiveReader struct {
	rest     []byte
	intBytes int
	err      error
}

func (a *archiveReader) bytes(n int) []byte {
	if n > len(a.rest) {
		a.rest, a.err = nil, errArchive
		return nil
	}
	taken := a.rest[:n]
	a.rest = a.rest[n:]
	return taken
}

// number reads a sign, and then the bytes from the lowest.
func (a *archiveReader) number() (n int) {
	b := a.bytes(1 + a.intBytes)
	for i := len(b) - 1; i > 0; i-- {
		n = n<<8 | int(b[i])
	}
	if len(b) > 0 && b[0] != 0 {
		return -n
	}
	return n
}

// text returns "" for null, whose length is negative.
func (a *archiveReader) text() string { return string(a.bytes(max(a.number(), 0))) }

func (a *archiveReader) skip(numbers, texts int) {
	a.bytes(numbers * (1 + a.intBytes))
	for range texts {
		a.text()
	}
}

// parseArchive reads the table of contents, which has all of a dump without data. The plain format
// lacks the dependencies, and the text of a function could imitate its separators.
func parseArchive(archive []byte) (*schemaDump, error) {
	a := &archiveReader{rest: archive}
	head := a.bytes(len("PGDMP") + 6)
	if a.err != nil || string(head[:5]) != "PGDMP" || head[8] != 4 {
		return nil, errArchive
	}
	version, offsetBytes := int(head[6]), int(head[9])
	if head[5] != 1 || version < archiveOldest || version > archiveNewest {
		return nil, fmt.Errorf("pg_dump writes the unknown format %d.%d; use a version from 14 to 18", head[5], version)
	}
	if a.intBytes = int(head[8]); version >= 15 {
		a.bytes(1) // the compression
	} else {
		a.number()
	}
	a.skip(7, 1) // the time and the database
	var major int
	_, _ = fmt.Sscanf(a.text(), "%d", &major) // an unknown version of the server counts as old
	a.text()                                  // the program's version
	d := &schemaDump{byKey: map[entryKey]*dumpEntry{}, namesNotNull: major >= 18}
	byID, needs := map[string]*dumpEntry{}, map[*dumpEntry][]string{}
	for count := a.number(); count > 0 && a.err == nil; count-- {
		id, e := a.entry(version)
		for need := a.text(); need != ""; need = a.text() {
			needs[e] = append(needs[e], need)
		}
		if a.bytes(1 + offsetBytes); !e.isIgnored() {
			d.entries, d.byKey[e.entryKey], byID[strconv.Itoa(id)] = append(d.entries, e), e, e
		}
	}
	for _, e := range d.entries {
		for _, id := range needs[e] {
			e.need(byID[id])
		}
	}
	d.linkPartitions()
	return d, a.err
}

func (a *archiveReader) entry(version int) (id int, e *dumpEntry) {
	id, e = a.number(), &dumpEntry{}
	a.number() // whether it has data
	e.catalogID = a.text() + " " + a.text()
	e.tag, e.kind = a.text(), a.text()
	a.number() // the section
	e.create, e.drop = withoutColumnVersions(a.text()), a.text()
	a.text() // COPY
	e.schema = a.text()
	if a.skip(0, 2); version >= 16 { // the tablespace and the access method
		a.number() // the kind of relation
	}
	if a.skip(0, 2); strings.HasPrefix(e.kind, "OPERATOR") { // the owner, and WITH OIDS
		e.overload = e.drop
	}
	return id, e
}

// columnOptionsSQL matches a statement that sets the options of a column.
var columnOptionsSQL = regexp.MustCompile(`(?m)^(ALTER .* ALTER COLUMN .* SET \()(.*)\);\n`)

// withoutColumnVersions removes the option pg_attver, which some servers, such as 15.20, set for
// each column. No statement can change it. Their own pg_dump leaves it out, but an older one prints
// it.
func withoutColumnVersions(create string) string {
	return columnOptionsSQL.ReplaceAllStringFunc(create, func(statement string) string {
		m := columnOptionsSQL.FindStringSubmatch(statement)
		options := slices.DeleteFunc(strings.Split(m[2], ", "), func(option string) bool {
			return strings.HasPrefix(option, "pg_attver=")
		})
		if len(options) == 0 {
			return ""
		}
		return m[1] + strings.Join(options, ", ") + ");\n"
	})
}

func (e *dumpEntry) need(other *dumpEntry) {
	if other != nil {
		e.needs, other.users = append(e.needs, other), append(other.users, e)
	}
}

func (d *schemaDump) linkPartitions() {
	for _, e := range d.entries {
		partition := d.table(e.schema, e.tag)
		if e.kind != "TABLE ATTACH" || partition == nil {
			continue
		}
		for _, parent := range e.needs {
			if parent.kind == "TABLE" && parent != partition && parent.root() != partition {
				partition.parent = parent
				partition.need(parent)
			}
		}
	}
}

// table returns nil if the dump lacks the table.
func (d *schemaDump) table(schema, name string) *dumpEntry {
	return d.byKey[entryKey{kind: "TABLE", schema: schema, tag: name}]
}

// isIgnored reports whether an entry belongs to the session, the database itself, a user or
// Millrace.
func (e *dumpEntry) isIgnored() bool {
	switch e.kind {
	case "ENCODING", "STDSTRINGS", "SEARCHPATH", "DATABASE", "DATABASE PROPERTIES", "USER MAPPING":
		return true
	case "SCHEMA":
		return e.tag == "public"
	case "INDEX":
		return strings.HasPrefix(e.tag, ownPrefix+"fk_")
	case "EVENT TRIGGER":
		return e.tag == ownPrefix+"guard"
	case "COMMENT":
		return e.tag == "SCHEMA public" || strings.HasPrefix(e.tag, "DATABASE ") || strings.HasPrefix(e.tag, "EXTENSION ")
	}
	return false
}

// root returns the partitioned table at the top of a partition, and otherwise the entry itself.
func (e *dumpEntry) root() *dumpEntry {
	for e.parent != nil {
		e = e.parent
	}
	return e
}

// owner returns the table of which an entry is a part, or nil.
func (e *dumpEntry) owner() *dumpEntry {
	for _, need := range e.needs {
		named := strings.HasPrefix(e.tag, need.tag+" ")
		if need.kind == "TABLE" && need.schema == e.schema && (named || e.kind == "INDEX" || e.kind == "SEQUENCE") {
			return need
		}
	}
	return nil
}

func (e *dumpEntry) has(text string) bool { return strings.Contains(e.create, text) }

func (e *dumpEntry) inherits() bool      { return e.kind == "TABLE" && e.has("\nINHERITS (") }
func (e *dumpEntry) isPartitioned() bool { return e.kind == "TABLE" && e.has("\nPARTITION BY ") }
func (e *dumpEntry) isPrimaryKey() bool  { return e.kind == "CONSTRAINT" && e.has(" PRIMARY KEY (") }

// isViewQuery reports whether an entry has the query of a view that the dump first creates empty.
func (e *dumpEntry) isViewQuery() bool {
	return e.kind == "RULE" && strings.HasSuffix(e.tag, " _RETURN")
}

// disturbsSink reports whether an object would change or reject replicated rows. The sink's
// statements on a parent would also reach the rows of the tables that inherit from it.
func (e *dumpEntry) disturbsSink() bool {
	switch e.kind {
	case "TRIGGER", "EVENT TRIGGER", "ROW SECURITY":
		return true
	case "RULE":
		return !e.isViewQuery()
	case "SEQUENCE":
		return e.has(" ADD GENERATED ALWAYS AS IDENTITY")
	case "COMMENT":
		return len(e.needs) > 0 && e.needs[0].kind != "COMMENT" && e.needs[0].disturbsSink()
	}
	return e.inherits() || e.isPrimaryKey() && e.has(" DEFERRABLE")
}

// object returns the entry under the name that it has in a catalog.
func (e *dumpEntry) object() SchemaObject {
	name := e.tag
	switch e.kind {
	case "FUNCTION", "PROCEDURE", "AGGREGATE":
		name, _, _ = strings.Cut(name, "(")
	case "INDEX":
		if table := e.owner(); table != nil {
			name = table.tag + "." + name
		}
	case "CONSTRAINT", "FK CONSTRAINT", "CHECK CONSTRAINT", "DEFAULT", "TRIGGER", "RULE", "POLICY":
		name = strings.Replace(name, " ", ".", 1)
	}
	return catalogEntry{kind: strings.ToLower(e.kind), schema: e.schema, name: name}.object()
}

// entrySet is a set of entries of one dump.
type entrySet map[*dumpEntry]bool

// reach adds entries, and all that next leads to from them.
func (s entrySet) reach(next func(*dumpEntry) []*dumpEntry, from ...*dumpEntry) entrySet {
	for _, e := range from {
		if e != nil && !s[e] {
			s[e] = true
			s.reach(next, next(e)...)
		}
	}
	return s
}

// ordered returns the entries of a set in the dump's order.
func (d *schemaDump) ordered(s entrySet) (list []*dumpEntry) {
	for _, e := range d.entries {
		if s[e] {
			list = append(list, e)
		}
	}
	return list
}
