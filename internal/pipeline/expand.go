package pipeline

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// expansion collects the connectors of a pipeline.
type expansion struct {
	*definition
	*layout
	members []Member
}

// expand returns the connectors of a pipeline: each source followed by its steps, then each target
// behind its own steps.
func (d *definition) expand(l *layout) []Member {
	x := &expansion{definition: d, layout: l}
	var streams []string
	for _, s := range d.sources {
		streams = append(streams, x.addSource(s))
	}
	for _, t := range d.targets {
		x.addTarget(t, streams)
	}
	x.addTransactionKeys()
	x.addReportKeys()
	placeOnUpgradedWorkers(x.members)
	placeFormats(x.members)
	members, _ := d.withOldRows(x.members)
	members, _ = d.withStepColumns(members)
	members, _ = d.withContracts(members, l.secret)
	return members
}

// add adds a member, and returns the name of its topic.
func (x *expansion) add(role, part, label string, c settings) (topic string) {
	id := x.idOf(part)
	if role == api.RoleStep {
		id = x.idOfSteps(part)
	}
	name := x.spec.Name + "." + label + "." + id
	c[config.Name] = name
	if role == api.RoleTarget {
		x.keepTypesInSink(c)
	} else {
		keepTypes(c)
	}
	x.keepStoredURL(part, c)
	x.inheritSpelling(part, c)
	x.members = append(x.members, Member{Name: name, Role: role, Part: part, Config: c})
	return x.topicPrefix + name
}

// addSource adds a source with the pipeline's steps, and returns the topic of their results.
func (x *expansion) addSource(s source) (topic string) {
	c, steps := x.sourceConfig(s, x.topicPrefix), stepsOf(s.Name, "", x.spec.Steps)
	topic = x.add(api.RoleSource, s.Name, s.Name, c)
	c[connectors.StreamTopicKey] = topic
	if requests := x.requests[s.Name]; len(requests) > 0 {
		c[connectors.ReloadRequestsKey] = encodeRequests(requests)
	}
	if len(x.spec.Protect) > 0 {
		c[config.StreamProtect] = encodeProtections(x.spec.Protect)
		// A worker of an earlier release would ignore it.
		c[config.PlacementLabels] = joinList(c[config.PlacementLabels], config.MasksLabel+"=true")
	}
	if len(steps) > 0 || len(x.spec.Protect) > 0 || x.parks { // changes can still wait for a step that was removed
		c[config.ParkSecret] = x.secret
	}
	inside := min(insideSource(steps), x.insideMax)
	c[transformsKey] = joinList(c[transformsKey], embed(c, steps[:inside]))
	if c[transformsKey] == "" {
		delete(c, transformsKey)
	}
	return x.addSteps(s.Name, s.Name, steps[inside:], topic)
}

// addSteps adds a connector for each step, and returns the last topic.
func (x *expansion) addSteps(part, prefix string, steps []Step, topic string) string {
	// With a lower limit, a mask inside the source could take the place of a removed connector.
	keepsNames := len(x.stepNames[part]) == len(steps) && x.insideMax == stepsMax
	for i, step := range steps {
		c, name := maps.Clone(step.Keys), step.alias
		if keepsNames && x.stepNames[part][i] != name {
			c[config.StreamStep], name = step.alias, x.stepNames[part][i]
		}
		c[config.ConnectorClass], c[config.Topics], c[config.ParkSecret] = stepClass(), topic, x.secret
		if step.OnError == onErrorPark {
			c[config.ParkSteps] = "*"
		}
		topic = x.add(api.RoleStep, part, prefix+"."+name, c)
		c[keyOutputTopic], c["topic.creation.default.partitions"] = topic, "1"
		c[keyMessageBytesMax] = cmp.Or(c[keyMessageBytesMax], kafka.LargestMessage)
	}
	return topic
}

// addTarget adds a target with its steps. streams has the topic of each source.
func (x *expansion) addTarget(t target, streams []string) {
	steps := t.allSteps(anySource)
	outside := len(steps) - t.insideSink(steps)
	if t.Function == "" {
		outside = max(outside, x.events[t.Name].outsideMin)
	}
	streams = slices.Clone(streams)
	for i, s := range x.sources {
		prefix := x.labelOf(t.Name)
		if len(x.sources) > 1 {
			prefix += "." + s.Name
		}
		streams[i] = x.addSteps(t.Name, prefix, t.allSteps(s.Name)[:outside], streams[i])
	}
	c := x.targetConfig(t, streams)
	if list := joinList(embed(c, steps[outside:]), x.addRouter(c, t), c[transformsKey]); list != "" {
		c[transformsKey] = list
	}
	if endless := retryPrefix + "timeout"; c[endless] == "-1" && t.Config[endless] == "" {
		delete(c, endless) // it would also apply to the target's errors, and the sink retries the table anyway
	}
	if t.loads() && (x.late[t.Name] || t.endpoint.Target.Events) {
		c[config.StreamLate] = "true"
	}
	if c[connectors.StreamParallelKey] == "" && !x.narrow[t.Name] && canSpread(t.endpoint.Class) {
		c[connectors.StreamParallelKey] = "true"
	}
	if destination := x.events[t.Name].destination; destination != "" {
		c[config.StreamDestination] = destination
	}
	x.add(api.RoleTarget, t.Name, x.labelOf(t.Name), c)
}

// joinList joins the parts that are not empty with commas.
func joinList(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ",")
}

// merge joins defaults and overrides. It leaves out empty defaults.
func merge(defaults, overrides settings) settings {
	maps.DeleteFunc(defaults, func(_, value string) bool { return value == "" })
	maps.Copy(defaults, overrides)
	return defaults
}

// excluded returns the patterns of the tables that a source skips. They include the pipeline's own copies.
func (d *definition) excluded(s source) []string {
	patterns := append([]string{ownTables}, d.spec.Exclude...)
	for _, t := range d.targets {
		if overlaps(s, t) && s.sharesServer(t.address) {
			patterns = append(patterns, literal(cmp.Or(t.Schema, t.Path))+".*")
		}
	}
	return patterns
}

// objectName names a source's slot. It does not depend on the pipeline's ID.
// So the SQL in a plan names the right publication, and a pipeline that
// is created again takes over the slot, which would otherwise fill the server's disk.
// The topic prefix begins with the cluster's name, which keeps the slots of two clusters apart.
func (d *definition) objectName(s source, topicPrefix string) string {
	cluster := strings.TrimSuffix(topicPrefix, "millrace.")
	sum := sha256.Sum256(fmt.Appendf(nil, "%s%s.%s.%s", cluster, d.spec.Name, s.Name, s.Path))
	return fmt.Sprintf("millrace_%.32s_%x", strings.ToLower(strings.ReplaceAll(d.spec.Name, "-", "_")), sum[:4])
}

func (d *definition) targetConfig(t target, streams []string) settings {
	names := d.namingOf(t)
	c := t.endpoint.Target.Config(connectors.TargetRequest{
		Address: &t.Address, Routes: names.routes(), Format: names.fallback, Schema: t.Schema, Shape: t.Shape,
		ShardColumn: d.spec.ShardColumn, Drop: t.drops(), Replace: t.overwrites(), Purpose: t.For,
		Types: encodeTypes(t.Types), OrderBy: encodeLayouts(t.Layout, orderOf),
		PartitionBy: encodeLayouts(t.Layout, partitionOf),
	})
	c[config.ConnectorClass], c[config.Topics] = t.endpoint.Class, strings.Join(streams, ",")
	c[config.StreamTables] = anyOf(t.Tables...)
	if d.spec.Enums == enumNames && t.hasKey(keyEnumNames) {
		c[keyEnumNames] = "true"
	}
	if t.endpoint.Target.Events {
		return t.eventConfig(c)
	}
	var paused []string
	for _, table := range d.spec.Paused {
		if name, spaced := strings.CutSuffix(table, " "); spaced { // a list's items are trimmed
			table = name + `\x20`
		}
		paused = append(paused, strings.ReplaceAll(table, ",", `\x2c`))
	}
	d.addSourceSystem(t, c)
	c[config.TrimChar] = d.padding.keyFor(t)
	if !t.endpoint.Target.Log { // --take-over gives its tokens to all targets
		c[contract.TakeOverKey] = strings.Join(t.TakeOver, ",")
	}
	if !t.endpoint.Target.Log && !savesRows(d.spec) {
		c[guard.SavesKey] = "false"
	}
	c[connectors.PausedTablesKey] = strings.Join(paused, ",")
	return merge(c, t.Config)
}
