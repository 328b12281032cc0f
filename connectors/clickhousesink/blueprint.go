package clickhousesink

import (
	"regexp"
	"slices"
	"strings"
)

// blueprint describes a table, and then its next version.
type blueprint struct {
	tgt *target
	// key has nil for an expression.
	columns, key       []*plannedColumn
	engine, sortingKey string
	// order is the whole ORDER BY if the config arranges the table, and otherwise empty.
	order             []*plannedColumn
	partition         *plannedColumn
	partitionFunction string
	declaration
	// designed is true if a user has designed the table, so that the sink must not replace it.
	designed bool
}

type plannedColumn struct {
	name, typ, defaultSQL, comment string
	// value is an expression on the old table. Empty means null.
	value string
	// changed is true if value may be null where the old table has a value.
	changed bool
}

func (b *blueprint) column(name string) *plannedColumn {
	if i := slices.IndexFunc(b.columns, func(c *plannedColumn) bool { return c.name == name }); i >= 0 {
		return b.columns[i]
	}
	return nil
}

// keySQL returns the parts of ORDER BY.
func (b *blueprint) keySQL() []string {
	if len(b.order) > 0 {
		return quoteAll(b.order)
	}
	if slices.Contains(b.key, nil) {
		return []string{b.sortingKey}
	}
	return quoteAll(b.key)
}

func quoteAll(columns []*plannedColumn) (names []string) {
	for _, c := range columns {
		names = append(names, quote(c.name))
	}
	return names
}

// replaces reports whether the table's engine keeps the newest version of a key, as far as the
// sink can tell.
func (b *blueprint) replaces() bool {
	return strings.HasSuffix(b.engine, "ReplacingMergeTree") || b.engine == "Distributed"
}

// fromTables returns the end of a query for a table's row in system.tables.
func fromTables(table string) string {
	return " FROM system.tables WHERE database=currentDatabase() AND name=" + literal(table)
}

const (
	// tokens is the first version whose tables get ownSetting and ownComment.
	tokens = 2202
	// ownSetting makes deduplication tokens count in a table without replicas.
	ownSetting = "non_replicated_deduplication_window = 1000"
	// ownCommentPrefix begins the comment of the version column.
	ownCommentPrefix = "Millrace has created this table with ORDER BY "
)

// ownComment names the key, so that a user's variant of the sink's statement is not taken for the
// sink's table.
func (b *blueprint) ownComment() string { return ownCommentPrefix + b.layoutSQL() }

var ownType = regexp.MustCompile(`^(LowCardinality\(Nullable\(String\)\)|LowCardinality\(String\)|Array\(Float32\)|` +
	`(Nullable\()?(U?Int\d+|Float\d+|Decimal\(\d+, \d+\)|String|Date32|DateTime64\(\d, 'UTC'\)|Bool|UUID)\)?)$`)

// defaultSettings matches the settings of a table as the sink has created it.
var defaultSettings = regexp.MustCompile(
	`^ SETTINGS (` + nullableKey + `, )?(` + ownSetting + `, )?index_granularity = \d+$`)

// declaration has those parts of a CREATE TABLE statement that system.columns lacks.
type declaration struct {
	// plain is true if the statement has the sink's engine, and nothing that a rebuild would lose.
	plain    bool
	indexes  []skipIndex
	comments map[string]string // by column
	// settings is the statement's end from SETTINGS on, which includes the table's comment.
	settings string
}

// skipIndex is "INDEX name expression TYPE kind". The name has its quotes.
type skipIndex struct{ name, expression, kind string }

func (x skipIndex) String() string { return x.name + " " + x.expression + " TYPE " + x.kind }

const quotedName = "`(?:[^`\\\\]|\\\\.)*`"

var (
	quotedText = regexp.MustCompile(`(?s)` + quotedName + `|'(?:[^'\\]|\\.)*'`)
	// token also matches the bracket after a function's name, which so differs from any column.
	token       = regexp.MustCompile(quotedText.String() + `|\w+\(?`)
	ownEngine   = regexp.MustCompile(`^\) ENGINE = (Shared)?ReplacingMergeTree\([^)]*\) (PARTITION BY \S+ )?ORDER BY`)
	userFeature = regexp.MustCompile(
		`\b(CODEC|PROJECTION|CONSTRAINT|TTL|SAMPLE|STATISTICS|MATERIALIZED|ALIAS|EPHEMERAL|disk =)[ (]`)
	indexElement  = regexp.MustCompile(`^INDEX (\S+) (.+) TYPE (.+)$`)
	columnComment = regexp.MustCompile(`^(\S+) .* COMMENT ('x*')`)
)

// maskQuotes hides the contents of quoted names and texts, and keeps all positions.
func maskQuotes(sql string) string {
	return quotedText.ReplaceAllStringFunc(sql, func(s string) string {
		return s[:1] + strings.Repeat("x", len(s)-2) + s[:1]
	})
}

// parseDeclaration reads a statement in the form that the server prints.
func parseDeclaration(sql string) (d declaration) {
	masked := maskQuotes(sql)
	begin, end := strings.IndexByte(masked, '('), strings.Index(masked, ") ENGINE = ")
	if begin < 0 || end < begin {
		return d
	}
	d.plain, d.comments = ownEngine.MatchString(masked[end:]) && !userFeature.MatchString(masked), map[string]string{}
	if at := strings.Index(masked[end:], " SETTINGS "); at >= 0 {
		d.settings = sql[end+at:]
	}
	for _, element := range splitOutside([]byte(sql[begin+1:end]), ',') {
		hidden := maskQuotes(string(element))
		if m := indexElement.FindStringSubmatchIndex(hidden); m != nil {
			part := func(n int) string { return string(element[m[2*n]:m[2*n+1]]) }
			d.indexes = append(d.indexes, skipIndex{part(1), part(2), part(3)})
		} else if m := columnComment.FindStringSubmatchIndex(hidden); m != nil {
			name, _ := unquote(element[m[2]:m[3]])
			comment, _ := unquote(element[m[4]:m[5]])
			d.comments[string(name)] = string(comment)
		}
	}
	return d
}

// renamed returns the index after a column has got another name.
func (x skipIndex) renamed(from, to string) skipIndex {
	x.expression = token.ReplaceAllStringFunc(x.expression, func(word string) string {
		if name, _ := unquote([]byte(word)); word[0] != '\'' && string(name) == from {
			return quote(to)
		}
		return word
	})
	return x
}

// indexesOn returns the indexes that read a column.
func (d declaration) indexesOn(column string) []skipIndex {
	return slices.DeleteFunc(slices.Clone(d.indexes), func(x skipIndex) bool { return x.renamed(column, column+"_") == x })
}
