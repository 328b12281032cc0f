package herder

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// Plugins lists the connector classes: sinks first, then sources, by name. Aliases are listed too, so that a tool that looks for the
// class of an existing config finds it. What Connect calls plugins too comes after them unless only connectors are wanted.
func Plugins(onlyConnectors bool) []api.PluginInfo {
	out := []api.PluginInfo{}
	for _, want := range []string{"sink", "source"} {
		for _, p := range connectors.All() {
			kind := "sink"
			if p.Kind == connectors.KindSource {
				kind = "source"
			}
			if kind != want {
				continue
			}
			for _, class := range append([]string{p.Class}, p.Aliases...) {
				out = append(out, api.PluginInfo{Class: class, Type: kind, Version: p.Version})
			}
		}
	}
	if !onlyConnectors {
		transforms, predicates := smt.Describe()
		out = append(out, smtPlugins("transformation", transforms)...)
		out = append(out, smtPlugins("predicate", predicates)...)
		for _, name := range convert.Classes() {
			out = append(out, api.PluginInfo{Class: name, Type: "converter", Version: convert.Version})
		}
		for _, name := range convert.HeaderClasses() {
			out = append(out, api.PluginInfo{Class: name, Type: "header_converter", Version: convert.Version})
		}
		for _, p := range connectors.Parts() {
			out = append(out, api.PluginInfo{Class: p.Class, Type: string(p.Kind), Version: p.Version})
		}
	}
	return out
}

func smtPlugins(kind string, classes []smt.Class) (out []api.PluginInfo) {
	for _, c := range classes {
		for _, name := range c.Names {
			if strings.Contains(name, ".") { // the short names say nothing more
				out = append(out, api.PluginInfo{Class: name, Type: kind, Version: smt.Version})
			}
		}
	}
	slices.SortFunc(out, func(a, b api.PluginInfo) int { return strings.Compare(a.Class, b.Class) })
	return out
}

// declared is a class with the keys of its config.
type declared struct {
	class, version string
	spec           *configdef.Spec
}

// lookup finds a plugin of any kind.
func lookup(name string) (declared, bool) {
	if p, ok := connectors.Lookup(name); ok {
		return declared{p.Class, p.Version, p.Spec.With(config.Connector(p.Kind))}, true
	}
	transforms, predicates := smt.Describe()
	for _, c := range slices.Concat(transforms, predicates) {
		if slices.Contains(c.Names, name) {
			return declared{name, smt.Version, c.Spec}, true
		}
	}
	if spec, ok := convert.Spec(name); ok {
		return declared{name, convert.Version, spec}, true
	}
	for _, p := range connectors.Parts() {
		if p.Class == name {
			return declared{name, p.Version, p.Spec}, true
		}
	}
	return declared{}, false
}

// PluginConfig lists the keys of a class: its own first, then the framework's. wanted is a version or a range of them.
func PluginConfig(class, wanted string) ([]api.ConfigKey, error) {
	in, err := parseRange(wanted)
	if err != nil {
		return nil, err
	}
	p, ok := lookup(class)
	if !ok {
		return nil, fault.New(fault.NotFound, "Unknown plugin %s.", class)
	}
	if !in.holds(p.version) {
		return nil, fault.New(fault.Invalid, "Plugin %s not found that matches the version range %s, available versions: [%s]", p.class, in, p.version)
	}
	keys := p.spec.Keys()
	f := formOf(keys)
	out := []api.ConfigKey{}
	for _, k := range keys {
		if !k.Hidden && !k.Prefix && k.Pattern == nil {
			out = append(out, f.keyInfo(k))
		}
	}
	return out, nil
}

// form places the keys of a spec in a form.
type form struct {
	order      map[string]int      // place in the group, from 1
	dependents map[string][]string // by the key that they depend on
}

func formOf(keys []configdef.Key) form {
	f := form{order: map[string]int{}, dependents: map[string][]string{}}
	size := map[string]int{}
	for _, k := range keys {
		size[k.Group]++
		f.order[k.Name] = size[k.Group]
		for _, on := range k.DependsOn {
			f.dependents[on] = append(f.dependents[on], k.Name)
		}
	}
	return f
}

func (f form) keyInfo(k configdef.Key) api.ConfigKey {
	i := api.ConfigKey{
		Name: k.Name, Type: string(k.Type), Required: k.Required, Importance: string(k.Importance), Documentation: k.Doc, OrderInGroup: -1,
		Width: string(k.Width), DisplayName: k.Display, Dependents: orEmpty(f.dependents[k.Name]),
	}
	if !k.Required && !k.NoDefault {
		i.DefaultValue = &k.Default
	}
	if k.Group != "" {
		i.Group, i.OrderInGroup = &k.Group, f.order[k.Name]
	}
	return i
}

// Form returns the keys of a class as Validate does, but checks nothing: it reaches no server and starts no function.
func Form(class string) (*api.ConfigInfos, error) {
	given := map[string]string{config.ConnectorClass: class}
	p, err := requested(given)
	if err != nil {
		return nil, err
	}
	spec := config.Full(p)
	out := &api.ConfigInfos{Name: class, Groups: spec.Groups(), Configs: []api.ConfigInfo{}}
	keys := spec.Keys()
	f := formOf(keys)
	for _, k := range keys {
		if k.Hidden || k.Prefix || k.Pattern != nil {
			continue
		}
		d := f.keyInfo(k)
		out.Configs = append(out.Configs, api.ConfigInfo{Definition: &d, Value: &api.ConfigValue{
			Name: k.Name, Value: d.DefaultValue, RecommendedValues: recommended(k, given), Errors: []string{}, Visible: true,
		}})
	}
	return out, nil
}

// Validate looks at a config without changing anything: every key with its value and all that is wrong with it. nulls are keys that
// were given no value.
func (va *ConfigValidator) Validate(
	ctx context.Context, path string, given map[string]string, nulls []string,
) (*api.ConfigInfos, error) {
	return va.validate(ctx, path, given, nulls, true)
}

// ValidateOffline is Validate without the connector's own checks, which log in to servers and start
// programs. A form may call it while the user types.
func (va *ConfigValidator) ValidateOffline(ctx context.Context, path string, given map[string]string, nulls []string,
) (*api.ConfigInfos, error) {
	return va.validate(ctx, path, given, nulls, false)
}

func (va *ConfigValidator) validate(
	ctx context.Context, path string, given map[string]string, nulls []string, online bool,
) (*api.ConfigInfos, error) {
	class := given[config.ConnectorClass]
	if class != "" && !sameClass(class, path) {
		return nil, fault.New(fault.Invalid, "Included connector type %s does not match request type %s", class, path)
	}
	p, err := requested(given)
	if err != nil {
		return nil, err
	}
	spec := config.Full(p)
	if len(tooLong(p, given)) == 0 {
		spec = spec.With(smt.SpecOf(given), convert.SpecOf(given))
	}
	online = online || p.Kind == connectors.KindTransform && given["transform.mapping"] != "" // a mapping only compiles
	problems, states := va.inspect(ctx, p, pluginRequest{Config: given, Offline: !online})
	said := map[string]connectors.KeyState{}
	var keys []configdef.Key
	for _, x := range states {
		if _, twice := said[x.Key.Name]; !twice {
			said[x.Key.Name] = x
			keys = append(keys, x.Key)
		}
	}
	spec = spec.With(configdef.New(keys...))
	errs := map[string][]string{}
	count := len(nulls)
	for _, k := range nulls {
		errs[k] = []string{noNull(k)}
	}
	for _, x := range append(problems, va.noFunction(p, given)...) {
		if !slices.Contains(errs[x.Key], x.Message) {
			errs[x.Key] = append(errs[x.Key], x.Message)
			count++
		}
	}
	out := &api.ConfigInfos{Name: class, ErrorCount: count, Groups: spec.Groups(), Configs: []api.ConfigInfo{}}
	known := map[string]bool{}
	all := spec.Keys()
	f := formOf(all)
	for _, k := range all {
		if k.Prefix || k.Pattern != nil || k.Hidden && given[k.Name] == "" && errs[k.Name] == nil {
			continue
		}
		known[k.Name] = true
		d := f.keyInfo(k)
		// The value as it was given, references and all: what a secret resolves to is nobody's business here.
		v := &api.ConfigValue{Name: k.Name, RecommendedValues: recommended(k, given), Errors: orEmpty(errs[k.Name]), Visible: !k.Hidden}
		if x, ok := said[k.Name]; ok {
			v.RecommendedValues, v.Visible = orEmpty(x.Recommended), !x.Hidden
		}
		if text, set := given[k.Name]; set {
			if k.Type == configdef.Password && !strings.HasPrefix(text, "${") {
				text = "[hidden]"
			}
			v.Value = &text
		} else {
			v.Value = d.DefaultValue
		}
		out.Configs = append(out.Configs, api.ConfigInfo{Definition: &d, Value: v})
	}
	// Keys that nothing declares come first, as in Connect. Its clients read the definition of each entry, so these have
	// one, too.
	var undeclared []api.ConfigInfo
	for key, msgs := range errs {
		if !known[key] {
			d := f.keyInfo(undeclaredKey(spec, key))
			v := &api.ConfigValue{Name: key, RecommendedValues: []string{}, Errors: msgs, Visible: true}
			if text, ok := given[key]; ok {
				v.Value = &text
			}
			undeclared = append(undeclared, api.ConfigInfo{Definition: &d, Value: v})
		}
	}
	slices.SortFunc(undeclared, func(a, b api.ConfigInfo) int { return strings.Compare(a.Value.Name, b.Value.Name) })
	out.Configs = append(undeclared, out.Configs...)
	return out, nil
}

// undeclaredKey describes a key that the spec has not by itself, by the family that it belongs to, if there is one.
func undeclaredKey(spec *configdef.Spec, name string) configdef.Key {
	k, ok := spec.Lookup(name)
	if !ok {
		k = configdef.Key{
			Type:       configdef.String,
			Importance: configdef.Low,
			Width:      configdef.WidthMedium,
			Doc:        "No part of this connector has a key with this name.",
		}
	}
	k.Name, k.Display, k.Group, k.NoDefault = name, name, "", true
	return k
}

// sameClass: a config's class fits the path's if it is the same plugin by whatever name, or, where nothing is known of it, if it ends so.
func sameClass(class, path string) bool {
	p, known := connectors.Lookup(class)
	q, also := connectors.Lookup(path)
	if known || also {
		return p == q
	}
	return strings.HasSuffix(strings.TrimSuffix(class, "Connector"), strings.TrimSuffix(path, "Connector"))
}

func recommended(k configdef.Key, given map[string]string) []string {
	if k.Recommend != nil {
		return orEmpty(k.Recommend(given))
	}
	return orEmpty(k.OneOf)
}

func orEmpty(s []string) []string {
	if s == nil {
		return []string{}
	}
	return s
}
