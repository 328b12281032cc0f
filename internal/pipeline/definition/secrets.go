package definition

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
)

const hidden = "[hidden]"

// rewriteSecrets returns a copy of a spec in which rewrite has replaced each value that can contain a secret. rewrite
// gets the value's place, the value, and the value without its secrets.
func rewriteSecrets(spec api.PipelineSpec, rewrite func(place, value, shown string) string) api.PipelineSpec {
	rewriteConfig := func(place, class string, given Settings) Settings {
		out := maps.Clone(given)
		for key, shown := range config.ShownOf(class, given) {
			out[key] = rewrite(place+" "+key, given[key], shown)
		}
		return out
	}
	rewriteSteps := func(owner string, steps []api.PipelineStep) []api.PipelineStep {
		steps = slices.Clone(steps)
		for i, step := range steps {
			steps[i].Config = rewriteConfig(fmt.Sprint(owner, "step ", i+1, " ", step.Function), StepClass(), step.Config)
		}
		return steps
	}
	rewritePart := func(name, url string, given Settings, kind connectors.Kind) (string, Settings) {
		class, shown := "", hidden
		if a, err := ParseAddress(url, kind); err == nil {
			class, shown = a.Endpoint.Class, a.shown()
			if !strings.Contains(shown, hidden) {
				shown = url // keep the user's spelling
			}
		}
		return rewrite(name+" url", url, shown), rewriteConfig(name, class, given)
	}
	spec.Sources = slices.Clone(spec.Sources)
	spec.Steps = rewriteSteps("", spec.Steps)
	for i := range spec.Sources {
		s := &spec.Sources[i]
		s.URL, s.Config = rewritePart(cmp.Or(s.Name, api.RoleSource), s.URL, s.Config, connectors.KindSource)
	}
	rewriteTargets := func(prefix string, targets []api.PipelineTarget) []api.PipelineTarget {
		targets = slices.Clone(targets)
		for i := range targets {
			t := &targets[i]
			name := prefix + NameOf(*t)
			t.Steps = rewriteSteps(name+" ", t.Steps)
			if t.URL == "" || strings.HasPrefix(t.URL, FunctionScheme+":") {
				t.Config = rewriteConfig(name+" "+t.Class+t.Function, cmp.Or(t.Class, StepClass()), t.Config)
			} else {
				t.URL, t.Config = rewritePart(name, t.URL, t.Config, connectors.KindSink)
			}
		}
		return targets
	}
	spec.Targets, spec.Reports = rewriteTargets("", spec.Targets), rewriteTargets("reports ", spec.Reports)
	return spec
}

// secretParam matches the names of parameters that set no key, and may have a secret.
var secretParam = regexp.MustCompile(`(?i)passw|pwd|secret|token|credential|(api|access).?key|mechanismproperties`)

// shown returns the URL without its secrets.
func (a *Location) shown() string {
	out := a.Address
	if a.Password != "" && !isReference(a.Password) {
		out.Password = hidden
	}
	if a.Endpoint.SecretPath && a.Path != "" && !isReference(a.Path) {
		out.Path = hidden
	}
	out.Params = Settings{}
	show := config.Shower(Settings{config.ConnectorClass: a.Endpoint.Class})
	showParam := func(name, value string) string {
		if p, _ := a.Param(name); p.Key != "" {
			return *show(p.Key, value)
		}
		if !isReference(value) && (a.Endpoint.SecretPath || secretParam.MatchString(name)) {
			return hidden
		}
		return value
	}
	for name, value := range a.Params {
		out.Params[name] = showParam(name, value)
	}
	isSecret := func(name, value string) bool { return showParam(name, value) != value }
	out.Written = a.shownWritten(out.Path == hidden, isSecret)
	return strings.ReplaceAll(out.URL(), url.QueryEscape(hidden), hidden)
}

// HideSecrets returns a spec whose passwords and other secrets are replaced.
func HideSecrets(spec api.PipelineSpec) api.PipelineSpec {
	return rewriteSecrets(spec, func(_, _, shown string) string { return shown })
}

// RestoreSecrets puts the stored secrets back into a spec that a user has read, edited and sent again. A URL must be
// unchanged for that, so that a password never goes to another server.
func RestoreSecrets(spec, stored api.PipelineSpec) (_ api.PipelineSpec, err error) {
	secrets := map[[2]string]string{}
	rewriteSecrets(stored, func(place, value, shown string) string {
		secrets[[2]string{place, shown}] = value
		return value
	})
	spec = rewriteSecrets(spec, func(place, value, _ string) string {
		if !strings.Contains(value, hidden) {
			return value
		}
		secret, known := secrets[[2]string{place, value}]
		if !known {
			err = invalid(place, "replace %s with the secret, or with a reference such as ${env:PASSWORD}", hidden)
		}
		return secret
	})
	return spec, err
}
