package cdc

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// The names of the keys that FilterKeys declares.
const (
	KeySchemaInclude = "schema.include.list"
	KeySchemaExclude = "schema.exclude.list"
	KeyTableInclude  = "table.include.list"
	KeyTableExclude  = "table.exclude.list"
	KeyColInclude    = "column.include.list"
	KeyColExclude    = "column.exclude.list"
)

// FilterPairs are those of them that exclude each other.
var FilterPairs = [][2]string{{KeySchemaInclude, KeySchemaExclude}, {KeyTableInclude, KeyTableExclude}, {KeyColInclude, KeyColExclude}}

// FilterKeys declares what is captured of a database whose tables are in schemas. others are the schemas that never are.
func FilterKeys(others string) []configdef.Key {
	return []configdef.Key{
		{Name: KeySchemaInclude, Type: configdef.List, Default: "", Check: CheckRegexes, Importance: configdef.High, Group: GroupFilters, Doc: "Schemas to capture, as regular expressions that match the whole name, ignoring case. Empty: all except " + others + "."},
		{Name: KeySchemaExclude, Type: configdef.List, Default: "", Check: CheckRegexes, Group: GroupFilters, Doc: "Schemas to leave out. It cannot be combined with schema.include.list."},
		{Name: KeyTableInclude, Type: configdef.List, Default: "", Check: CheckRegexes, Importance: configdef.High, Group: GroupFilters, Doc: "Tables to capture, as regular expressions on schema.table."},
		{Name: KeyTableExclude, Type: configdef.List, Default: "", Check: CheckRegexes, Group: GroupFilters, Doc: "Tables to leave out, as regular expressions on schema.table. It cannot be combined with table.include.list."},
		{Name: KeyColInclude, Type: configdef.List, Default: "", Check: CheckRegexes, Group: GroupFilters, Doc: "Columns to capture, as regular expressions on schema.table.column. Columns of the primary key are always captured."},
		{Name: KeyColExclude, Type: configdef.List, Default: "", Check: CheckRegexes, Group: GroupFilters, Doc: "Columns to leave out, as regular expressions on schema.table.column. Columns of the primary key stay. It cannot be combined with column.include.list."},
	}
}

// CheckExclusive looks for pairs of lists that are both given. A source with a stream topic may have both.
func CheckExclusive(v configdef.Values, pairs ...[2]string) []configdef.Problem {
	if HasStreamTopic(v) {
		return nil
	}
	var out []configdef.Problem
	for _, pair := range pairs {
		if v.OK(pair[0]) && v.OK(pair[1]) && len(v.List(pair[0])) > 0 && len(v.List(pair[1])) > 0 {
			out = append(out, configdef.Problem{
				Key: pair[1], Value: strings.Join(v.List(pair[1]), ","),
				Message: fmt.Sprintf("%s and %s cannot be combined; set only one of them.", pair[0], pair[1]),
			})
		}
	}
	return out
}

// Filters names the keys of a connector's filter, those that include before those that exclude.
type Filters struct {
	Spaces, Tables, Columns [2]string
	// System reports whether a space is never captured.
	System func(space string) bool
	// Compile reads a list of regular expressions: CompileList, or one like it.
	Compile func(list []string) ([]*regexp.Regexp, error)
}

// Filter says what is captured of spaces (databases, or a database's schemas), tables in them, and columns. Immutable.
type Filter struct {
	// Text is the part about spaces and tables, as JSON by the names of the keys: offsets tell by it which tables have joined.
	Text string
	// Context is read even if it is not captured.
	Context                 ContextTable
	system                  func(string) bool
	spaces, tables, columns pair
}

// pair is what includes and what excludes.
type pair [2][]*regexp.Regexp

// passes reports whether a name is on the including list, or that is empty, and is not on the excluding one.
func (p *pair) passes(name string) bool {
	return (len(p[0]) == 0 || Matches(p[0], name)) && !Matches(p[1], name)
}

// New is the filter of a config that the spec has checked.
func (f *Filters) New(v configdef.Values) *Filter {
	lists, text := map[string][]string{}, map[string][]string{}
	for _, keys := range [][2]string{f.Spaces, f.Tables, f.Columns} {
		for _, key := range keys {
			if key == "" {
				continue
			}
			if lists[key] = v.List(key); len(lists[key]) > 0 && keys != f.Columns {
				text[key] = lists[key]
			}
		}
	}
	out, _ := f.compile(lists) // the spec's check compiled them already
	b, _ := json.Marshal(text)
	out.Text, out.Context = string(b), ContextTableOf(v)
	return out
}

// Parse reads a filter's Text.
func (f *Filters) Parse(text string) (*Filter, error) {
	var lists map[string][]string
	if err := json.Unmarshal([]byte(text), &lists); err != nil {
		return nil, err
	}
	out, err := f.compile(lists)
	out.Text = text
	return out, err
}

func (f *Filters) compile(lists map[string][]string) (*Filter, error) {
	out := &Filter{system: f.System}
	for _, of := range []struct {
		keys [2]string
		to   *pair
	}{{f.Spaces, &out.spaces}, {f.Tables, &out.tables}, {f.Columns, &out.columns}} {
		for i, key := range of.keys {
			var err error
			if of.to[i], err = f.Compile(lists[key]); err != nil {
				return out, err
			}
		}
	}
	return out, nil
}

// Space reports whether anything of a database, or schema, may be captured.
func (f *Filter) Space(name string) bool { return !f.system(name) && f.spaces.passes(name) }

// Table reports whether a table is captured.
func (f *Filter) Table(space, name string) bool {
	return f.Space(space) && f.tables.passes(space+"."+name) && !guard.IsSideName(name)
}

// Column reports whether a column of a captured table is.
func (f *Filter) Column(space, table, name string) bool {
	if f.Context.Is(space, table) && !f.Table(space, table) { // the including list is about captured tables
		return !Matches(f.columns[1], space+"."+table+"."+name)
	}
	return f.columns.passes(space + "." + table + "." + name)
}
