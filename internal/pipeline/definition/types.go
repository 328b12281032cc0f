package definition

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// typeRule is an entry of a target's types.
type typeRule struct {
	Key, targetType string
	// Tables is a pattern. Column and SourceType are regular expressions.
	Tables, Column, SourceType string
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
		if names[i] = Quote(text + "(" + arguments); !exact {
			const anyArguments = `(\(.*\))?`
			text, array := strings.CutSuffix(text, "[]")
			names[i] = strings.ReplaceAll(Quote(text), `\x20`, anyArguments+`\x20`) + anyArguments
			if array {
				names[i] += `\[\]`
			}
		}
	}
	return `(?i:(\w+\.)?"?(` + strings.Join(names, "|") + `)"?)`
}

// bySpecificity sorts patterns so that those without wildcards come first, then the longer ones.
func bySpecificity(a, b string) int {
	wild := func(pattern string) int { return Count(strings.Contains(pattern, "*")) }
	return cmp.Or(wild(a)-wild(b), len(b)-len(a), cmp.Compare(a, b))
}

// TypeRules returns a target's types in the order in which they apply: columns, and then types.
func TypeRules(types map[string]string) []typeRule {
	var ofColumns, ofTypes []typeRule
	for _, key := range slices.SortedFunc(maps.Keys(types), bySpecificity) {
		if !namesColumn(key) {
			ofTypes = append(ofTypes, typeRule{key, types[key], "*", ".*", typeExpression(key)})
			continue
		}
		dot := strings.LastIndexByte(key, '.')
		column := strings.ReplaceAll(Quote(key[dot+1:]), `\*`, ".*")
		ofColumns = append(ofColumns, typeRule{key, types[key], key[:dot], column, ".*"})
	}
	return append(ofColumns, ofTypes...)
}

// EncodeTypes returns TargetRequest.Types.
func EncodeTypes(types map[string]string) string {
	var lines []string
	for _, r := range TypeRules(types) {
		lines = append(lines, fmt.Sprintf("%s %s %s => %s", expression(r.Tables), r.Column, r.SourceType, r.targetType))
	}
	return strings.Join(lines, "\n")
}

// checkTypes checks the form of a target's types. The sink's config key checks the target's types.
func checkTypes(path string, types map[string]string) error {
	for _, r := range TypeRules(types) {
		path := path + "." + r.Key
		if strings.TrimSpace(r.Key) == "" || r.Column == "" || strings.TrimSpace(r.targetType) == "" {
			return invalid(path, "write table.column or a type of the source, and then a type of the target")
		}
		if err := cmp.Or(checkText(path, r.Key), checkText(path, r.targetType), CheckPattern(path, r.Tables)); err != nil {
			return err
		}
	}
	return checkCount(path, len(types), 0, routesMax)
}

// RecordText is the declaration of text in a source of records. Sinks need MySQL's name for it.
const RecordText = "longtext"
