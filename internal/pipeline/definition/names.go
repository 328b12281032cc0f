package definition

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/guard"
)

// OwnTables matches the tables in which sinks keep their progress. A source can be another pipeline's target.
const OwnTables = "millrace_*"

// IsOwnTable reports whether a sink has created a table for its progress, or for saved or kept rows.
func IsOwnTable(t TableName) bool {
	return Matcher(OwnTables)(t.String()) || guard.IsSideName(t.String())
}

// Quote returns a regular expression for a literal text. It can be part of a list in a config, or of table.routes.
func Quote(text string) string {
	return strings.NewReplacer(",", `\x2c`, " ", `\x20`, "\n", `\n`).Replace(regexp.QuoteMeta(text))
}

// Literal returns the pattern that matches only this table.
func Literal(table string) string { return strings.ReplaceAll(table, "*", "[*]") }

// expression returns the regular expression on schema.table for a pattern. Each wildcard is a group.
func expression(pattern string) string {
	glob := func(text, wildcard string) string {
		return strings.NewReplacer(`\[\*\]`, `\*`, `\*`, wildcard).Replace(Quote(text))
	}
	if schema, table, qualified := strings.Cut(pattern, "."); qualified {
		return glob(schema, `([^.]*)`) + `\.` + glob(table, `(.*)`)
	}
	return `[^.]*\.` + glob(pattern, `(.*)`)
}

// AnyOf returns one regular expression for all patterns. It respects case, although the sources' filters do not.
func AnyOf(patterns ...string) string {
	if len(patterns) == 0 {
		return ""
	}
	expressions := make([]string, len(patterns))
	for i, p := range patterns {
		expressions[i] = expression(p)
	}
	return "(?-i:" + strings.Join(expressions, "|") + ")"
}

// rule gives the tables whose topics match a format of names. A table's topic is source.schema.table.
type rule struct {
	topics *regexp.Regexp
	format string
}

// naming decides the names of tables in a target. The first matching rule applies, or else the fallback.
type naming struct {
	rules    []rule
	Fallback string
	// accepted returns the name that the target uses in place of a wanted one. It may be nil.
	accepted func(wanted string) string
}

// NamingOf returns the routes of a target, followed by its default names. A name never depends on the other tables, so
// a new table cannot change it.
func (d *Definition) NamingOf(t Target) (n naming) {
	if t.Endpoint.Target.Events {
		n = d.topicNaming(t)
		n.accepted = t.Endpoint.Target.TopicName
		return n
	}
	add := func(s Source, tables, format string) {
		n.rules = append(n.rules, rule{regexp.MustCompile("^" + s.Name + `\.` + tables + "$"), format})
	}
	can := t.Endpoint.Target
	prefix, qualified := "", can.Qualified
	switch {
	case t.Schema != "":
		prefix, qualified = t.Schema+".", "${database}_${table}"
	case can.PathPrefix:
		prefix = t.Path
	}
	for _, s := range d.Sources {
		for _, r := range d.Spec.Routes {
			if !slices.Contains([]string{"", s.Name}, r.Source) || !slices.Contains([]string{"", t.Name}, r.Target) {
				continue
			}
			format := strings.NewReplacer("${schema}", "${database}", "${source}", s.Name).Replace(r.To)
			switch hasSchema := strings.Contains(format, "."); {
			case !can.Schemas || t.Schema != "":
				format = strings.ReplaceAll(format, ".", "_")
			case can.DefaultSchema != "" && !hasSchema:
				format = can.DefaultSchema + "." + format
			}
			add(s, expression(r.From), prefix+format)
		}
		if home := s.homeSchema(); home != "" && (prefix != "" || !can.AlwaysQualified) {
			add(s, Quote(home)+`\..*`, prefix+"${table}")
		}
	}
	n.Fallback = prefix + qualified
	return n
}

// Routes returns the value of the sinks' key table.routes.
func (n naming) Routes() string {
	lines := make([]string, len(n.rules))
	for i, r := range n.rules {
		lines[i] = r.topics.String() + " => " + r.format
	}
	return strings.Join(lines, "\n")
}

// Name returns the name of a source's schema.table in the target, before the sink's own quoting and case folding.
func (n naming) Name(source, table string) string {
	schema, name, _ := strings.Cut(table, ".")
	format, values := n.Fallback, []string{"${database}", schema, "${table}", name, "${source}", source}
	for _, r := range n.rules {
		if match := r.topics.FindStringSubmatch(source + "." + table); match != nil {
			for i, group := range match[1:] {
				values = append(values, "$"+strconv.Itoa(i+1), group)
			}
			format = r.format
			break
		}
	}
	name = strings.NewReplacer(values...).Replace(format)
	if n.accepted != nil {
		return n.accepted(name)
	}
	return name
}

// TableName names a table. In MySQL, the schema is the database.
type TableName struct{ Schema, Name string }

// String returns schema.name.
func (t TableName) String() string { return t.Schema + "." + t.Name }
