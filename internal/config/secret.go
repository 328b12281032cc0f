package config

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// reference is Kafka Connect's form: ${provider:[path:]key}.
var reference = regexp.MustCompile(`\$\{([a-zA-Z][a-zA-Z0-9_]*):(?:([^}:]*):)?([^}:]*)\}`)

// Resolve replaces the references of a config: ${env:NAME} by an environment variable, ${file:/path:key} by a key of a
// properties file, ${dir:/path:name} or ${directory:…} by a file's content. It is called where the config is used; stored configs keep the
// references. A reference that can't be resolved is a problem of its key.
func Resolve(given map[string]string) (map[string]string, []configdef.Problem) {
	out, problems := resolveOnce(given)
	// A lease can change between two keys. Two equal passes prove that user and password belong together.
	for pass := 0; pass < 3 && len(problems) == 0 && leased(given); pass++ {
		previous := out
		if out, problems = resolveOnce(given); maps.Equal(out, previous) {
			break
		}
	}
	return out, problems
}

func resolveOnce(given map[string]string) (map[string]string, []configdef.Problem) {
	out := maps.Clone(given)
	if out == nil {
		out = map[string]string{}
	}
	var problems []configdef.Problem
	for _, key := range slices.Sorted(maps.Keys(given)) {
		out[key] = replace(given[key], func(ref string, value string, err error) {
			if err != nil {
				problems = append(problems, configdef.Invalid(key, ref, err.Error()))
			}
		})
	}
	return out, problems
}

// replace replaces the references of a text, and tells each with what it resolves to.
func replace(text string, tell func(ref, value string, err error)) string {
	var b strings.Builder
	from := 0
	for _, at := range reference.FindAllStringSubmatchIndex(text, -1) {
		part := func(n int) string {
			if at[2*n] < 0 {
				return ""
			}
			return text[at[2*n]:at[2*n+1]]
		}
		value, err := lookup(part(1), part(2), part(3))
		if inURL(text, at[0], at[1]) {
			value = escape(value)
		}
		tell(part(0), value, err)
		b.WriteString(text[from:at[0]] + value)
		from = at[1]
	}
	return b.String() + text[from:]
}

func lookup(provider, path, key string) (string, error) {
	if p := providerNamed(provider); p != nil {
		return p.get(path, key)
	}
	switch provider {
	case "vault":
		return "", errors.New("unknown config provider \"vault\"; set " + VaultAddress + " (MILLRACE_VAULT_ADDRESS), " +
			"or declare it in " + PluginProviders)
	case "env":
		v, ok := os.LookupEnv(key)
		if path != "" {
			return "", fmt.Errorf("the provider env takes only a variable's name: write ${env:%s}", key)
		}
		if !ok {
			return "", fmt.Errorf("the environment variable %s is not set on this node", key)
		}
		return v, nil
	case "dir", "directory":
		b, err := ReadSecret(filepath.Join(path, filepath.Base(key)))
		if err != nil {
			return "", fmt.Errorf("cannot read the file on this node: %w", err)
		}
		return strings.TrimRight(string(b), "\r\n"), nil
	case "file":
		b, err := ReadSecret(path)
		if err != nil {
			return "", fmt.Errorf("cannot read the file on this node: %w", err)
		}
		given, _ := Properties(string(b))
		if v, ok := given[key]; ok {
			return strings.TrimSpace(v), nil
		}
		return "", fmt.Errorf("%s has no key %q", path, key)
	}
	return "", fmt.Errorf("unknown config provider %q; use env, file or directory, or declare it in "+PluginProviders, provider)
}

// secretMax is how long a file may be that a reference names, in bytes: some have no end.
const secretMax = 1 << 20

// ReadSecret reads a file with secrets, up to a size limit.
func ReadSecret(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, secretMax+1))
	if err == nil && len(b) > secretMax {
		err = fmt.Errorf("%s is longer than %d bytes, the limit for a file with secrets", path, secretMax)
	}
	return b, err
}

// ReferencedFiles returns the files that the references of a config name.
func ReferencedFiles(given map[string]string) (out []string) {
	for _, value := range given {
		for _, m := range reference.FindAllStringSubmatch(value, -1) {
			switch provider, path, key := m[1], m[2], m[3]; provider {
			case "file":
				out = append(out, path)
			case "dir", "directory":
				out = append(out, filepath.Join(path, filepath.Base(key)))
			}
		}
	}
	return out
}

// Redactor takes resolved secrets out of texts for people.
type Redactor struct {
	given map[string]string
	swap  replacer
}

// NewRedactor looks up what the references of a config resolve to on this node.
func NewRedactor(given map[string]string) Redactor {
	found := map[string]string{}
	learn(found, given, lookup)
	return Redactor{given, found}
}

// Text returns s with each secret's value replaced by its reference.
func (r Redactor) Text(s string) string { return r.swap.replace(s) }

// refers reports whether a key's value holds a reference.
func (r Redactor) refers(key string) bool { return reference.MatchString(r.given[key]) }

// static redacts what parsing found. Such messages quote values, or parts of them, so for a key with a reference only the fact remains.
func (r Redactor) static(problems []configdef.Problem) []configdef.Problem {
	for i, p := range problems {
		if r.refers(p.Key) && p.Value != "" {
			problems[i] = configdef.Invalid(p.Key, r.given[p.Key],
				"the secret behind the reference is not a valid value of this key; it is not shown here")
		}
	}
	return r.dynamic(problems)
}

// dynamic redacts what a connector found.
func (r Redactor) dynamic(problems []configdef.Problem) []configdef.Problem {
	for i, p := range problems {
		problems[i] = p.Redact(r.Text)
		if r.refers(p.Key) {
			problems[i].Value = r.given[p.Key]
		}
	}
	return problems
}

// Error returns err with the secrets taken out of its text; errors.Is and As see through it.
func (r Redactor) Error(err error) error {
	if err == nil || r.Text(err.Error()) == err.Error() {
		return err
	}
	return &redacted{err, r.Text(err.Error()), configdef.MentionsOf(err).Map(r.Text)}
}

type redacted struct {
	err      error
	text     string
	mentions configdef.Mentions
}

func (e *redacted) Error() string { return e.text }
func (e *redacted) Unwrap() error { return e.err }

func (e *redacted) Mentions() configdef.Mentions { return e.mentions }

// Parse resolves a config and reads it by spec. What it finds wrong shows no secrets.
func Parse(spec *configdef.Spec, given map[string]string) (v configdef.Values, resolved map[string]string, problems []configdef.Problem) {
	resolved, problems = Resolve(given)
	v, bad := spec.Parse(resolved)
	return v, resolved, append(problems, NewRedactor(given).static(bad)...)
}
