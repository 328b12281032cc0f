package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// ignoredDoc begins the description of a key that a connector accepts only for the sake of existing configs.
const ignoredDoc = "Accepted without effect: "

// IgnoredNotices names the keys of a config that have no effect, with the reasons.
func IgnoredNotices(given map[string]string) (notices []string) {
	if text := OverrideNotice(given); text != "" {
		notices = append(notices, text)
	}
	p, ok := connectors.Lookup(given[ConnectorClass])
	if !ok || p.Spec == nil {
		return notices
	}
	var ignored []string
	for _, name := range slices.Sorted(maps.Keys(given)) {
		k, _ := p.Spec.Lookup(name)
		if reason, ok := strings.CutPrefix(k.Doc, ignoredDoc); ok {
			ignored = append(ignored, fmt.Sprintf("%s (%s)", name, strings.TrimSuffix(reason, ".")))
		}
	}
	if len(ignored) > 0 {
		notices = append(notices, "These keys have no effect: "+strings.Join(ignored, ", ")+".")
	}
	return notices
}

var (
	driverTLS   = regexp.MustCompile(`(?i)^(hibernate|database\.jdbc)\.(.*\.)?(use|require)?(ssl|tls|encrypt|trust)`)
	switchedOff = regexp.MustCompile(`(?i)^(|false|disabled?)$`)
)

// checkIgnored refuses the TLS settings among the ignored keys of a Java driver, because the user relies on them.
func checkIgnored(spec *configdef.Spec, given map[string]string) (problems []configdef.Problem) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		k, _ := spec.Lookup(name)
		if strings.HasPrefix(k.Doc, ignoredDoc) && driverTLS.MatchString(name) && !switchedOff.MatchString(given[name]) {
			problems = append(problems, configdef.Problem{Key: name, Message: name + " would not secure the connection, " +
				"because there is no Java driver. Remove it, and use Millrace's own TLS settings."})
		}
	}
	return problems
}
