package pipeline

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
)

// typeRule is an entry of a target's types.
type typeRule struct {
	key, targetType string
	// tables is a pattern. column and sourceType are regular expressions.
	tables, column, sourceType string
}

// namesColumn reports whether a key of types is table.column, and not a type of the source.
func namesColumn(key string) bool { return strings.Contains(key, ".") && !strings.Contains(key, "(") }

// typeSpellings has the names that the sources use for the short names of types.
var typeSpellings = map[string]string{
	"int": "integer", "bool": "boolean", "varchar": "character varying", "char": "character", "decimal": "numeric",
	"timestamp": "timestamp without time zone", "timestamptz": "timestamp with time zone",
	"time": "time without time zone",
}

// typeExpression matches a type in any case and schema. Without arguments, it matches all of them.
func typeExpression(name string) string {
	name = strings.ReplaceAll(strings.ToLower(strings.Join(strings.Fields(name), " ")), ", ", ",")
	base, arguments, exact := strings.Cut(name, "(")
	names, item := []string{base}, strings.TrimSuffix(base, "[]")
	if other := typeSpellings[item]; other != "" {
		names = append(names, other+base[len(item):])
	}
	for i, text := range names {
		if names[i] = quote(text + "(" + arguments); !exact {
			const anyArguments = `(\(.*\))?`
			text, array := strings.CutSuffix(text, "[]")
			names[i] = strings.ReplaceAll(quote(text), `\x20`, anyArguments+`\x20`) + anyArguments
			if array {
				names[i] += `\[\]`
			}
		}
	}
	return `(?i:(\w+\.)?"?(` + strings.Join(names, "|") + `)"?)`
}

// bySpecificity sorts patterns so that those without wildcards come first, then the longer ones.
func bySpecificity(a, b string) int {
	wild := func(pattern string) int { return count(strings.Contains(pattern, "*")) }
	return cmp.Or(wild(a)-wild(b), len(b)-len(a), cmp.Compare(a, b))
}

// typeRules returns a target's types in the order in which they apply: columns, and then types.
func typeRules(types map[string]string) []typeRule {
	var ofColumns, ofTypes []typeRule
	for _, key := range slices.SortedFunc(maps.Keys(types), bySpecificity) {
		if !namesColumn(key) {
			ofTypes = append(ofTypes, typeRule{key, types[key], "*", ".*", typeExpression(key)})
			continue
		}
		dot := strings.LastIndexByte(key, '.')
		column := strings.ReplaceAll(quote(key[dot+1:]), `\*`, ".*")
		ofColumns = append(ofColumns, typeRule{key, types[key], key[:dot], column, ".*"})
	}
	return append(ofColumns, ofTypes...)
}

// encodeTypes returns TargetRequest.Types.
func encodeTypes(types map[string]string) string {
	var lines []string
	for _, r := range typeRules(types) {
		lines = append(lines, fmt.Sprintf("%s %s %s => %s", expression(r.tables), r.column, r.sourceType, r.targetType))
	}
	return strings.Join(lines, "\n")
}

// checkTypes checks the form of a target's types. The sink's config key checks the target's types.
func checkTypes(path string, types map[string]string) error {
	for _, r := range typeRules(types) {
		path := path + "." + r.key
		if strings.TrimSpace(r.key) == "" || r.column == "" || strings.TrimSpace(r.targetType) == "" {
			return invalid(path, "write table.column or a type of the source, and then a type of the target")
		}
		if err := cmp.Or(checkText(path, r.key), checkText(path, r.targetType), checkPattern(path, r.tables)); err != nil {
			return err
		}
	}
	return checkCount(path, len(types), 0, routesMax)
}

// recordText is the declaration of text in a source of records. Sinks need MySQL's name for it.
const recordText = "longtext"

// shownType returns the name of a source's type in a plan.
func (m Member) shownType(declared string) string {
	if declared == recordText && m.AsSource().Records {
		return "text"
	}
	return declared
}

// checkTypeMatches reports the entries of types that match no column.
func (p *planner) checkTypeMatches(t target) {
	indexes := p.tablesFor(t)
	for _, r := range typeRules(t.Types) {
		selected := matcher(r.tables)
		column, sourceType := regexp.MustCompile("^"+r.column+"$"), regexp.MustCompile("^"+r.sourceType+"$")
		matches := func(c record.Column) bool { return column.MatchString(c.Name) && sourceType.MatchString(c.Type) }
		if !slices.ContainsFunc(indexes, func(i int) bool {
			return selected(p.out.Tables[i].Table) && slices.ContainsFunc(p.surveyed[i].Table.Columns, matches)
		}) {
			fix := "Write table.column, where * matches any text, or a source's type without its schema. " +
				"A plan with --columns lists both."
			if strings.EqualFold(r.key, "text") && len(p.next.recordSources()) > 0 {
				fix = "Write " + recordText + " for the text of files and messages."
			}
			p.add(api.SeverityWarning, t.Name, connectors.Finding{
				Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No copied column matches %q in types.", r.key),
				Fix: fix,
			})
		}
	}
}
