package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/smt"
)

var (
	wholeReference = regexp.MustCompile(`^\$\{[^}]*\}$`)
	// A password that was not escaped may have any character in it, so it goes to the last @.
	userInfo = regexp.MustCompile(`(://[^:/\s]*:).*@`)
	// JDBC has the login among an address' parameters, and some HTTP APIs their token.
	loginParam = regexp.MustCompile(`(?i)([?&;](?:[^=&;\s]*(?:pass|pwd|secret|token|credential)[^=&;\s]*|[^=&;\s]*key|sig|signature)=)[^&;\s]+`)
)

// withoutLogin takes out of a value what addresses have of passwords and tokens.
func withoutLogin(value string) string {
	return loginParam.ReplaceAllString(userInfo.ReplaceAllString(value, "${1}[hidden]@"), "${1}[hidden]")
}

const hidden = "[hidden]"

// HiddenKeys are the keys of a config whose values are not all there, since whoever read it may not see secrets. Transforms may have a use for the word.
func HiddenKeys(given map[string]string) []string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(given)) {
		v := given[k]
		if v == hidden && !strings.HasPrefix(k, smt.Transforms+".") || strings.Contains(v, "://") && (strings.Contains(v, ":"+hidden+"@") || strings.Contains(v, "="+hidden)) {
			out = append(out, k)
		}
	}
	return out
}

// HideLogins takes them out of what problems quote of a config: of an address, that may be a password with a character that was not escaped.
func HideLogins(problems []configdef.Problem, given map[string]string) []configdef.Problem {
	for i, p := range problems {
		text := given[p.Key]
		shown := withoutLogin(text)
		if secretCommand(p.Key, text) {
			shown = ShownCommand(strings.Fields(text))
		}
		if shown != text {
			// Of a long one, messages have the beginning, which may end within the password.
			r := strings.NewReplacer(text, shown, configdef.Short(text), configdef.Short(shown))
			problems[i] = p.Redact(r.Replace)
		}
	}
	return problems
}

// Shower gives what may be shown of a value. What no plugin declares is not known to be free of secrets; the keys of a family, such as
// function.env.X, are not either.
func Shower(configs ...map[string]string) func(key, value string) *string {
	var specs []*configdef.Spec
	for _, c := range configs {
		if p, ok := connectors.Lookup(c[ConnectorClass]); ok {
			specs = append(specs, Full(p))
		}
	}
	return func(key, value string) *string {
		open := wholeReference.MatchString(value) || key == ConnectorClass || key == Name ||
			key == ValueConverter+".canal.enum.mode"
		for _, s := range specs {
			k, ok := s.Lookup(key)
			if ok && k.Type == configdef.Password && !wholeReference.MatchString(value) {
				open = false
				break
			}
			open = open || ok && !k.Prefix
		}
		if !open || secretCommand(key, value) {
			value = hidden
		}
		value = withoutLogin(value)
		return &value
	}
}

// plainCommand reports whether a command line is a program, or one with its script: anything more may be a password.
func plainCommand(line string) bool {
	words := strings.Fields(line)
	return len(words) < 3 && !strings.Contains(line, "=") &&
		!slices.ContainsFunc(words, func(w string) bool { return w[0] == '-' })
}

// Shown is a config as everybody may see it.
func Shown(given map[string]string) map[string]string { return ShownOf(given[ConnectorClass], given) }

// ShownOf is the same for settings that a connector of the class would have.
func ShownOf(class string, given map[string]string) map[string]string {
	show, out := Shower(map[string]string{ConnectorClass: class}), make(map[string]string, len(given))
	for k, v := range given {
		out[k] = *show(k, v)
	}
	return out
}
