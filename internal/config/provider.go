package config

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// Provider returns the secret of a reference ${name:path:key}, and its lifetime; 0: it does not expire. It may block,
// but must have a time limit.
type Provider func(path, key string) (value string, ttl time.Duration, err error)

const (
	// providedFor is how long a provider's answer counts. One start of a task resolves its config several times.
	providedFor = 5 * time.Second
	// providedMax bounds the answers that are kept; all are dropped when there are more.
	providedMax = 10_000
)

// provided is a provider with its latest answers.
type provided struct {
	ask     Provider
	leasing bool       // see RegisterLeasing
	mu      sync.Mutex // guards: answers
	answers map[[2]string]answer
}

type answer struct {
	value string
	err   error
	at    time.Time
	ttl   time.Duration
}

var providers sync.Map // name → *provided

// RegisterProvider lets references name a provider. It replaces any other provider of that name.
func RegisterProvider(name string, p Provider) {
	providers.Store(name, &provided{ask: p, answers: map[[2]string]answer{}})
}

// RegisterLeasing registers a provider whose keys of one path change together, such as a user and its password.
// The provider must cache its answers itself.
func RegisterLeasing(name string, p Provider) {
	providers.Store(name, &provided{ask: p, leasing: true, answers: map[[2]string]answer{}})
}

// leased reports whether a config refers to a provider of RegisterLeasing.
func leased(given map[string]string) bool {
	for _, value := range given {
		for _, m := range reference.FindAllStringSubmatch(value, -1) {
			if p := providerNamed(m[1]); p != nil && p.leasing {
				return true
			}
		}
	}
	return false
}

// ProviderOutage reports whether a provider's latest answer for a config was an error that may pass.
func ProviderOutage(given map[string]string) bool {
	for _, value := range given {
		for _, m := range reference.FindAllStringSubmatch(value, -1) {
			if p := providerNamed(m[1]); p != nil && connectors.IsRetriable(p.last(m[2], m[3]).err) {
				return true
			}
		}
	}
	return false
}

// providerNamed returns a registered provider, or nil.
func providerNamed(name string) *provided {
	p, _ := providers.Load(name)
	found, _ := p.(*provided)
	return found
}

// last returns the latest answer for a secret, however old; the zero answer if there is none.
func (p *provided) last(path, key string) answer {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.answers[[2]string{path, key}]
}

// get returns a secret, and asks the provider unless it has just answered.
func (p *provided) get(path, key string) (string, error) {
	a := p.last(path, key)
	if age := time.Since(a.at); !p.leasing && age < providedFor && (a.ttl == 0 || age < a.ttl) {
		return a.value, a.err
	}
	a.value, a.ttl, a.err = p.ask(path, key)
	a.at = time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.answers) >= providedMax {
		clear(p.answers)
	}
	p.answers[[2]string{path, key}] = a
	return a.value, a.err
}

// recall is lookup without waiting for a registered provider: it returns that provider's latest answer.
func recall(provider, path, key string) (string, error) {
	if p := providerNamed(provider); p != nil {
		a := p.last(path, key)
		return a.value, a.err
	}
	return lookup(provider, path, key)
}

// ProviderClass is a config provider of Kafka Connect, as the settings of its workers declare it.
type ProviderClass struct {
	Name, Class string
	// Params are its settings, without their prefix.
	Params map[string]string
}

var providerName = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_]*$`)

// builtInProviders are Kafka's classes that lookup replaces, by their usual names.
var builtInProviders = map[string]string{
	"env": "EnvVarConfigProvider", "file": "FileConfigProvider",
	"dir": "DirectoryConfigProvider", "directory": "DirectoryConfigProvider",
}

// ReadProviders reads the keys config.providers* of a properties file, and ignores its other keys. It leaves out the
// providers that are built in.
func ReadProviders(file string) ([]ProviderClass, error) {
	b, err := ReadSecret(file)
	if err != nil {
		return nil, err
	}
	given, _ := Properties(string(b))
	const list = "config.providers"
	if strings.TrimSpace(given[list]) == "" {
		return nil, fmt.Errorf("%s does not set %s; list the names of the providers there", file, list)
	}
	var out []ProviderClass
	for name := range strings.SplitSeq(given[list], ",") {
		name = strings.TrimSpace(name)
		prefix := list + "." + name + "."
		p := ProviderClass{Name: name, Class: strings.TrimSpace(given[prefix+"class"]), Params: map[string]string{}}
		if !providerName.MatchString(name) {
			return nil, fmt.Errorf("%s: the name %q in %s must consist of letters, digits and _", file, name, list)
		}
		if p.Class == "" {
			return nil, fmt.Errorf("%s does not set %sclass", file, prefix)
		}
		for k, v := range given {
			if param, ok := strings.CutPrefix(k, prefix+"param."); ok {
				p.Params[param] = v
			}
		}
		var problems []configdef.Problem
		if p.Params, problems = Resolve(p.Params); len(problems) > 0 {
			return nil, fmt.Errorf("%s: provider %s: %w", file, name, configdef.AsError(problems))
		}
		if len(p.Params) > 0 || p.Class != "org.apache.kafka.common.config.provider."+builtInProviders[name] {
			out = append(out, p)
		}
	}
	return out, nil
}
