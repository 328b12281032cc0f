package herder

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// plugin finds the class that a config names.
func plugin(given map[string]string) (*connectors.Plugin, error) {
	class, ok := given[config.ConnectorClass]
	if !ok || strings.TrimSpace(class) == "" {
		return nil, fault.New(fault.Invalid, "Connector config %s contains no connector type: set connector.class", javaMap(given))
	}
	p, ok := connectors.Lookup(class)
	if !ok {
		var known []string
		for _, p := range connectors.All() {
			known = append(known, p.Class)
			known = append(known, p.Aliases...)
		}
		return nil, fault.New(fault.Invalid, "Failed to find any class that implements Connector and which name matches %s, available connectors are: %s\n%s",
			class, strings.Join(known, ", "), config.HowToInstall(class))
	}
	return p, nil
}

// javaMap shows the keys of a config as Connect does. Without a class only the values of keys that every connector has are known to be no secrets.
func javaMap(m map[string]string) string {
	spec := config.Connector(connectors.KindSink)
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		v := "[hidden]"
		if d, ok := spec.Lookup(k); ok && !d.Prefix && d.Type != configdef.Password {
			v = m[k]
		}
		parts = append(parts, k+"="+v)
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// ConfigValidator checks the configs of connectors. It asks a worker if this node lacks a plugin.
type ConfigValidator struct {
	cluster clusterView
	// workers is nil if the cluster's workers announce no plugins.
	workers pluginCluster

	known knownPlugins
}

func newConfigValidator(c clusterReader) *ConfigValidator {
	workers, _ := c.(pluginCluster)
	return &ConfigValidator{cluster: clusterView{c}, workers: workers, known: knownPlugins{names: map[string]bool{}}}
}

// check validates a config whole; nothing is changed when it fails (I7).
func (va *ConfigValidator) check(ctx context.Context, given map[string]string) error {
	if err := refuseMember(va.cluster, given[config.Name]); err != nil {
		return err
	}
	learnErr := va.learnPlugins(ctx) // a worker may just have joined
	p, err := requested(given)
	if err != nil {
		return errors.Join(err, learnErr)
	}
	problems, _ := va.inspect(ctx, p, pluginRequest{Config: given})
	problems = append(problems, va.noFunction(p, given)...)
	if len(problems) == 0 {
		return nil
	}
	msgs := make([]string, len(problems))
	for i, x := range problems {
		msgs[i] = x.Message
	}
	return invalid(msgs)
}

func invalid(msgs []string) error {
	return fault.New(fault.Invalid, "Connector configuration is invalid and contains the following %d error(s):\n%s\nYou can also find the above list of errors at the endpoint `/connector-plugins/{connectorType}/config/validate`",
		len(msgs), strings.Join(msgs, "\n"))
}

// NoNulls refuses a config that has no value for these keys.
func NoNulls(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	msgs := make([]string, len(keys))
	for i, k := range keys {
		msgs[i] = noNull(k)
	}
	return invalid(msgs)
}

func noNull(key string) string {
	return fmt.Sprintf("Invalid value null for configuration %s: Null value can not be supplied as the configuration value.", key)
}

// requested finds the class of a config that a request brings, and refuses a config whose size is no connector's.
func requested(given map[string]string) (*connectors.Plugin, error) {
	if len(given) > configdef.KeysMax {
		return nil, fault.New(fault.Invalid, "The config has %d keys, but at most %d are allowed", len(given),
			configdef.KeysMax)
	}
	return plugin(given)
}

// tooLong returns the lists of a config that are longer than allowed.
func tooLong(p *connectors.Plugin, given map[string]string) []configdef.Problem {
	if problems := config.Full(p).TooLong(given); len(problems) > 0 {
		return problems
	}
	return smt.SpecOf(given).TooLong(given)
}

// problemsWithin returns all that is wrong with a config, and what the connector says of its keys. The connector's own
// check ends after limit.
func problemsWithin(
	ctx context.Context, p *connectors.Plugin, given map[string]string, limit time.Duration,
) ([]configdef.Problem, []connectors.KeyState) {
	if problems := tooLong(p, given); len(problems) > 0 { // the other checks would take long
		return config.HideLogins(problems, given), nil
	}
	problems := config.HideLogins(config.CheckParts(ctx, p, given), given)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !p.Converts {
		v, _ := config.Full(p).Parse(given)
		problems = append(problems, config.HideLogins(convert.Check(convertersOf(p, v)), given)...)
	}
	type result struct {
		problems []configdef.Problem
		keys     []connectors.KeyState
	}
	done := make(chan result, 1)
	go func() {
		defer func() {
			if x := recover(); x != nil { // I9: a connector's check must not take the node along
				done <- result{problems: []configdef.Problem{{
					Key: config.ConnectorClass, Value: p.Class,
					Message: fmt.Sprintf("The validation panicked: %v", x),
				}}}
			}
		}()
		found, keys := config.Inspect(ctx, p, given)
		done <- result{found, keys}
	}()
	over, late := ctx.Done(), (<-chan time.Time)(nil)
	for {
		select {
		case r := <-done:
			for i, x := range r.problems {
				// Whoever reads the message must see which key it is about.
				if x.Kind == "" && !strings.Contains(x.Message, x.Key) {
					r.problems[i] = configdef.Unusable(x.Key, x.Value, x.Message)
					r.problems[i].InPipeline, r.problems[i].Mentions = x.InPipeline, x.Mentions
				}
			}
			return append(problems, r.problems...), r.keys
		case <-over: // the request is gone, or its time; a check that heeds ctx says at once what it was at
			over, late = nil, time.After(100*time.Millisecond)
		case <-late:
			return append(problems, configdef.Problem{Key: config.ConnectorClass, Value: p.Class, Message: fmt.Sprintf(
				"The validation took longer than %v: the external system does not answer.",
				limit,
			)}), nil
		}
	}
}

// convertersOf are the converters of a config.
func convertersOf(p *connectors.Plugin, v configdef.Values) convert.Config {
	return convert.Config{
		Key: v.String(config.KeyConverter), Value: v.String(config.ValueConverter),
		DefaultKey: p.KeyConverter, DefaultValue: p.ValueConverter,
		JSONConverter: p.JSONConverter, JSONSchemas: p.JSONSchemas,
		KeyOptions: v.Prefixed("key.converter."), ValueOptions: v.Prefixed("value.converter."),
		Header: v.String(config.HeaderConverter), HeaderOptions: v.Prefixed("header.converter."),
	}
}
