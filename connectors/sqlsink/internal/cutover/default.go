package cutover

import (
	"encoding/hex"
	"regexp"
	"strings"
)

var (
	numberDefault = regexp.MustCompile(`^\(?(-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)\)?(?:::[a-z ]+)?$`)
	pgTextDefault = regexp.MustCompile(`^'((?:[^']|'')*)'(?:::(?:` + pgIdentifier + `\.)?(?:"[^"]+"|[a-z0-9_ ]+)` +
		`(?:\([\d,]+\)[a-z ]*)?(?:\[\])?)?$`)
	mysqlTextDefault = regexp.MustCompile(`(?s)^\(?(?:_\w+ ?)?'((?:[^'\\]|''|\\.)*)'\)?$`)
	bitsDefault      = regexp.MustCompile(`^[bB]'([01]+)'$`)
	functionDefault  = regexp.MustCompile(`^\(?([a-z_0-9]+)(?:\(\d?\))?\)?$`)
	typeArgument     = regexp.MustCompile(`\(\d+\)`)
	mysqlUnescaper   = strings.NewReplacer(`''`, `'`, `\\`, `\`, `\'`, `'`, `\"`, `"`, `\n`, "\n", `\r`, "\r",
		`\t`, "\t", `\0`, "\x00", `\Z`, "\x1a")
)

// defaultFunctions has the forms for MySQL and PostgreSQL of the functions that both have.
var defaultFunctions = map[string][2]string{
	"true": {"1", "true"}, "false": {"0", "false"},
	"current_date": {"(CURRENT_DATE)", "CURRENT_DATE"}, "curdate": {"(CURRENT_DATE)", "CURRENT_DATE"},
	"localtime": {"(CURRENT_TIME)", "LOCALTIME"}, "curtime": {"(CURRENT_TIME)", "LOCALTIME"},
	"uuid": {"(UUID())", "gen_random_uuid()"},
}

// constantDefault returns the value of a default that is a number or a text.
func constantDefault(expression string, postgres bool) (value string, ok bool) {
	if m := numberDefault.FindStringSubmatch(expression); m != nil {
		return m[1], true
	}
	if m := pgTextDefault.FindStringSubmatch(expression); m != nil && postgres {
		return strings.ReplaceAll(m[1], "''", "'"), true
	}
	if m := mysqlTextDefault.FindStringSubmatch(expression); m != nil && !postgres {
		return mysqlUnescaper.Replace(m[1]), true
	}
	return "", false
}

// translateDefault returns a default in the target's dialect for a column of a type, or "" if it has no translation.
func (c Databases) translateDefault(expression, declared string) string {
	if value, ok := constantDefault(expression, c.Source.Postgres); ok {
		return c.translateConstant(value, declared)
	}
	if m := bitsDefault.FindStringSubmatch(expression); m != nil && declared == "boolean" {
		return "'" + m[1] + "'"
	} else if m != nil && c.Target.Postgres {
		return "B'" + m[1] + "'::bigint::bit" + typeArgument.FindString(declared) // which pads on the left
	}
	m := functionDefault.FindStringSubmatch(strings.ToLower(expression))
	if m == nil {
		return ""
	}
	forms := defaultFunctions[m[1]]
	switch m[1] {
	case "now", "current_timestamp", "localtimestamp", "transaction_timestamp", "statement_timestamp", "clock_timestamp":
		forms = [2]string{"CURRENT_TIMESTAMP" + typeArgument.FindString(declared), "CURRENT_TIMESTAMP"}
		if declared == "date" {
			forms = defaultFunctions["current_date"]
		}
	}
	if c.Target.Postgres {
		return forms[1]
	}
	return forms[0]
}

func (c Databases) translateConstant(value, declared string) string {
	binary := strings.HasSuffix(declared, "blob") || strings.Contains(declared, "binary(")
	switch {
	case declared == "bytea" && !c.Source.Postgres:
		value = `\x` + hex.EncodeToString([]byte(value))
	case c.Target.Postgres && strings.Contains(value, "\x00"):
		return ""
	case c.Target.Postgres:
	case c.Source.Postgres && binary:
		return "(UNHEX(" + c.Target.literal(strings.TrimPrefix(value, `\x`)) + "))"
	case c.Source.Postgres && strings.HasPrefix(declared, "bit("):
		return "b" + c.Target.literal(value)
	case c.Source.Postgres && strings.HasPrefix(declared, "datetime"):
		value = strings.TrimSuffix(value, "+00")
	case declared == "json" || strings.HasSuffix(declared, "text") || strings.HasSuffix(declared, "blob"):
		return "(" + c.Target.literal(value) + ")" // MySQL accepts only expressions for these types
	}
	return c.Target.literal(value)
}
