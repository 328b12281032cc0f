package pipeline

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// A target of events passes on changes, and keeps no copy of tables. Its sink ends with a step that
// selects the changes, and then with the function if that is the target.

const (
	functionScheme = "function"
	// The aliases of the steps that the pipeline adds.
	aliasSelect, aliasFunction, aliasRouter = "select", "function", "topics"
)

// parseTarget finds the kind of a target, by its URL, function or class.
func (d *definition) parseTarget(path string, t *target) (err error) {
	if count(t.URL != "", t.Function != "", t.Class != "") != 1 {
		return invalid(path, "a target needs one of url, function and class")
	}
	if t.Class == "" {
		url := cmp.Or(t.URL, functionScheme+"://"+t.Function)
		if t.address, err = d.parsePart(path, t.Name, url, connectors.KindSink); err != nil {
			return err
		}
		if t.Scheme.Name == functionScheme {
			t.Function = t.Host
		}
		return nil
	}
	if e := connectors.EndpointOf(t.Class); e != nil && (e.Target == nil || !e.Target.Events) {
		return invalid(path+".class", "the class needs a url instead, such as %s", e.Example)
	}
	noKeys := func(connectors.TargetRequest) map[string]string { return settings{} }
	t.address = &address{
		Address: connectors.Address{Scheme: connectors.Scheme{Name: t.Class}, Params: settings{}},
		endpoint: &connectors.Endpoint{
			Class: t.Class, OptionalHost: true, Target: &connectors.TargetEndpoint{Events: true, Config: noKeys},
		},
	}
	return cmp.Or(d.checkPartName(path, t.Name), checkText(path+".class", t.Class))
}

// GetsEvents reports whether a target passes on changes, and keeps no copy of tables.
func GetsEvents(given api.PipelineTarget) bool {
	t := target{PipelineTarget: given}
	t.Name = nameOf(given)
	return new(definition).parseTarget("", &t) == nil && t.endpoint.Target.Events
}

// isCopied reports whether a target keeps a copy of a table. Only copies can pause.
func (p *Pipeline) isCopied(table string) bool {
	return slices.ContainsFunc(p.With(api.RoleTarget), func(m Member) bool {
		return !m.AsTarget().Events && p.delivers(m.Part, table)
	})
}

// checkEvents checks the fields that only targets of events have, or lack.
func (t target) checkEvents(path string) error {
	if err := t.checkTruncations(path + ".truncations"); err != nil {
		return err
	}
	if !t.endpoint.Target.Events {
		if t.When != "" || t.Origins != nil || t.OnError != "" {
			return invalid(path, "when, origins and on_error are only for targets of events; to filter the rows of a "+
				"copy, give the target a step with a mapping")
		}
		return nil
	}
	switch _, err := mapping.CompileWhen(t.When); {
	case err != nil:
		return invalid(path+".when", "%v", err)
	case t.Shape != shapeMirror || t.OnDrop != "" || t.OnExisting != "":
		return invalid(path, "the target keeps no tables, so shape, on_drop and on_existing do not apply")
	case t.Origins != nil && len(t.Origins) == 0:
		return invalid(path+".origins", "the list is empty; name log, load or reload")
	case t.OnError == onErrorPark && t.Function != "" && t.loads() != t.reloads():
		// Only a sink knows which reload is its load.
		return invalid(path+".origins", "with on_error: park, name both load and reload, or neither")
	}
	for _, used := range placeholder.FindAllString(t.topicFormat(), -1) {
		if err := checkChoice(path+".url", used, "${table}", "${schema}", "${source}"); err != nil {
			return err
		}
	}
	return cmp.Or(checkOnError(path, t.OnError), each(path+".origins", t.Origins, func(path, origin string) error {
		return checkChoice(path, cmp.Or(origin, " "), tableevent.OriginLog, tableevent.OriginLoad, tableevent.OriginReload)
	}))
}

const truncationsSend, truncationsOmit = "send", "omit"

func (t target) checkTruncations(path string) error {
	switch can := t.endpoint.Target; {
	case t.Truncations != "" && !can.Events:
		return invalid(path, "only targets of events have this key; a copy follows its table")
	case t.Truncations == truncationsSend && can.Effects:
		return invalid(path, "HTTP endpoints, notifications and functions get no truncations; remove the key")
	}
	return checkChoice(path, t.Truncations, truncationsSend, truncationsOmit)
}

// origins returns the origins of the changes that a target of events gets.
func (t target) origins() []string {
	switch {
	case t.Origins != nil:
		return t.Origins
	case t.endpoint.Target.Effects:
		return []string{tableevent.OriginLog}
	}
	return []string{tableevent.OriginLog, tableevent.OriginLoad}
}

// loads reports whether a target gets the rows that tables have at its start.
func (t target) loads() bool {
	return !t.endpoint.Target.Events || slices.Contains(t.origins(), tableevent.OriginLoad)
}

// reloads reports whether a target gets the rows of later reloads.
func (t target) reloads() bool {
	return !t.endpoint.Target.Events || slices.Contains(t.origins(), tableevent.OriginReload)
}

// allSteps returns a target's own steps, and the steps that the pipeline adds for it.
func (t target) allSteps(source string) []Step {
	steps := stepsOf(source, t.Name, t.Steps)
	if !t.endpoint.Target.Events {
		return steps
	}
	add := func(alias string, step api.PipelineStep) {
		step.Tables = t.Tables
		steps = append(steps, Step{PipelineStep: step, Keys: stepConfig(source, step), alias: alias})
	}
	selection := api.PipelineStep{Config: merge(settings{
		selectPrefix + "origins": strings.Join(t.origins(), ","), selectPrefix + "when": t.When,
	}, nil)}
	if t.Function == "" && t.Format != "" {
		selection.Config[transform.SelectFormat] = t.Format
	}
	if t.Function != "" && t.When != "" && !t.takesTransactions() { // other sinks park such rows themselves
		selection.OnError = t.OnError
	}
	add(aliasSelect, selection)
	if t.Function != "" {
		keys := maps.Clone(t.Config)
		maps.DeleteFunc(keys, func(key, _ string) bool { return !strings.HasPrefix(key, functionPrefix) })
		keys[functionPrefix+"destination"] = "true"
		if t.Format != "" { // only the worker knows whether the handler takes messages
			keys[transform.Format] = t.Format
		}
		if t.takesTransactions() {
			return append(steps, t.transactionStep(source, keys))
		}
		add(aliasFunction, api.PipelineStep{Function: t.Function, OnError: t.OnError, OrderBy: t.OrderBy, Config: keys})
	}
	return steps
}

// eventConfig completes the keys of the sink of a target of events.
func (t target) eventConfig(c settings) settings {
	c[config.StreamEvents] = "true"
	if !t.endpoint.Target.Effects && t.Truncations != truncationsOmit && t.Format == "" {
		c[config.StreamTruncations] = "true"
	}
	if t.Function == "" && t.OrderBy != nil {
		c[keySinkOrder] = strings.Join(t.OrderBy, ",")
	}
	if t.Function == "" && t.OnError == onErrorPark {
		c[config.ParkRows] = "true"
	}
	c = merge(c, t.Config)
	maps.DeleteFunc(c, func(key, _ string) bool { return t.Function != "" && strings.HasPrefix(key, functionPrefix) })
	return c
}

// topicFormat returns the URL's format for the names of topics, or "".
func (t target) topicFormat() string {
	if topics := t.endpoint.Target.Topics; topics != nil {
		return topics(&t.Address)
	}
	return ""
}

// topicNaming is namingOf for a target of events.
func (d *definition) topicNaming(t target) naming {
	switch {
	case t.endpoint.Target.Topics == nil:
		return naming{fallback: "${database}.${table}"}
	case t.topicFormat() == "":
		return naming{fallback: d.spec.Name + ".${database}.${table}"}
	}
	return naming{fallback: strings.ReplaceAll(t.topicFormat(), "${schema}", "${database}")}
}

// addRouter adds the transform that names a target's topics, and returns its alias or "".
func (d *definition) addRouter(c settings, t target) (alias string) {
	if t.endpoint.Target.Topics == nil {
		return ""
	}
	const prefix = transformsKey + "." + aliasRouter + "."
	groups := strings.NewReplacer("${source}", "$1", "${database}", "$2", "${table}", "$3", `\`, `\\`, "$", `\$`)
	c[prefix+"type"], c[prefix+"regex"] = "org.apache.kafka.connect.transforms.RegexRouter", `([^.]*)\.([^.]*)\.(.*)`
	c[prefix+"replacement"] = groups.Replace(d.topicNaming(t).fallback)
	return aliasRouter
}
