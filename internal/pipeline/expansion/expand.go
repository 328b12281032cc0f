package expansion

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
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Blueprint is a definition with the facts of the stored pipeline that its connectors depend on.
type Blueprint struct {
	definition.Definition
	// Stored is the pipeline whose sources continue, or nil.
	Stored *stored.Pipeline
}

// NewBlueprint returns the blueprint of a definition whose sources do not continue a stored pipeline.
func NewBlueprint(d *definition.Definition) *Blueprint { return &Blueprint{Definition: *d} }

// expansion collects the connectors of a pipeline.
type expansion struct {
	*Blueprint
	*Layout
	members []stored.Member
}

// Expand returns the connectors of a pipeline: each source followed by its steps, then each target
// behind its own steps.
func (d *Blueprint) Expand(l *Layout) []stored.Member {
	x := &expansion{Blueprint: d, Layout: l}
	var streams []string
	for _, s := range d.Sources {
		streams = append(streams, x.addSource(s))
	}
	for _, t := range d.Targets {
		x.addTarget(t, streams)
	}
	x.addTransactionKeys()
	x.addReportKeys()
	x.addEnvelopeDatabase()
	x.addOldRows()
	x.addStepColumns()
	x.addContracts()
	return x.members
}

// add adds a member, and returns the name of its topic.
func (x *expansion) add(role, part, label string, c definition.Settings) (topic string) {
	id := x.IDOf(part)
	if role == api.RoleStep {
		id = x.idOfSteps(part)
	}
	name := x.Spec.Name + "." + label + "." + id
	c[config.Name] = name
	if role == api.RoleTarget {
		keepTypesInSink(c)
	} else {
		keepTypes(c)
	}
	x.inheritSpelling(part, c)
	x.members = append(x.members, stored.Member{Name: name, Role: role, Part: part, Config: c})
	return x.TopicPrefix + name
}

// addSource adds a source with the pipeline's steps, and returns the topic of their results.
func (x *expansion) addSource(s definition.Source) (topic string) {
	c, steps := x.SourceConfig(s, x.TopicPrefix), definition.StepsOf(s.Name, "", x.Spec.Steps)
	topic = x.add(api.RoleSource, s.Name, s.Name, c)
	c[connectors.StreamTopicKey] = topic
	if requests := x.Requests[s.Name]; len(requests) > 0 {
		c[connectors.ReloadRequestsKey] = encodeRequests(requests)
	}
	if len(x.Spec.Protect) > 0 {
		c[config.StreamProtect] = encodeProtections(x.Spec.Protect)
	}
	if len(steps) > 0 || len(x.Spec.Protect) > 0 || x.Parks { // changes can still wait for a step that was removed
		c[config.ParkSecret] = x.Secret
	}
	inside := definition.InsideSource(steps)
	c[definition.TransformsKey] = definition.JoinList(c[definition.TransformsKey], definition.Embed(c, steps[:inside]))
	if c[definition.TransformsKey] == "" {
		delete(c, definition.TransformsKey)
	}
	return x.addSteps(s.Name, s.Name, steps[inside:], topic)
}

// addSteps adds a connector for each step, and returns the last topic.
func (x *expansion) addSteps(part, prefix string, steps []definition.Step, topic string) string {
	keepsNames := len(x.stepNames[part]) == len(steps)
	for i, step := range steps {
		c, name := maps.Clone(step.Keys), step.Alias
		if keepsNames && x.stepNames[part][i] != name {
			c[config.StreamStep], name = step.Alias, x.stepNames[part][i]
		}
		c[config.ConnectorClass], c[config.Topics], c[config.ParkSecret] = definition.StepClass(), topic, x.Secret
		if definition.SuspendsRow(step.OnError) {
			c[config.ParkSteps] = "*"
		}
		topic = x.add(api.RoleStep, part, prefix+"."+name, c)
		c[definition.KeyOutputTopic], c["topic.creation.default.partitions"] = topic, "1"
		c[definition.KeyMessageBytesMax] = cmp.Or(c[definition.KeyMessageBytesMax], kafka.LargestMessage)
	}
	return topic
}

// addTarget adds a target with its steps. streams has the topic of each source.
func (x *expansion) addTarget(t definition.Target, streams []string) {
	steps := t.AllSteps(definition.AnySource)
	outside := len(steps) - t.InsideSink(steps)
	streams = slices.Clone(streams)
	for i, s := range x.Sources {
		prefix := x.LabelOf(t.Name)
		if len(x.Sources) > 1 {
			prefix += "." + s.Name
		}
		streams[i] = x.addSteps(t.Name, prefix, t.AllSteps(s.Name)[:outside], streams[i])
	}
	c := x.TargetConfig(t, streams)
	if list := definition.JoinList(definition.Embed(c, steps[outside:]), x.AddRouter(c, t),
		c[definition.TransformsKey]); list != "" {
		c[definition.TransformsKey] = list
	}
	if endless := definition.RetryPrefix + "timeout"; c[endless] == "-1" && t.Config[endless] == "" {
		delete(c, endless) // it would also apply to the target's errors, and the sink retries the table anyway
	}
	if t.Loads() && (x.Late[t.Name] || t.Endpoint.Target.Events) {
		c[config.StreamLate] = "true"
	}
	if c[connectors.StreamParallelKey] == "" && CanSpread(t.Endpoint.Class) {
		c[connectors.StreamParallelKey] = "true"
	}
	if destination := x.Events[t.Name].Destination; destination != "" {
		c[config.StreamDestination] = destination
	}
	x.add(api.RoleTarget, t.Name, x.LabelOf(t.Name), c)
}

// excluded returns the patterns of the tables that a source skips. They include the pipeline's own copies.
func excluded(d *definition.Definition, s definition.Source) []string {
	patterns := append([]string{definition.OwnTables}, d.Spec.Exclude...)
	for _, t := range d.Targets {
		if definition.Overlaps(s, t) && s.SharesServer(t.Location) {
			patterns = append(patterns, definition.Literal(cmp.Or(t.Schema, t.Path))+".*")
		}
	}
	return patterns
}

// objectName names a source's slot. It does not depend on the pipeline's ID.
// So the SQL in a plan names the right publication, and a pipeline that
// is created again takes over the slot, which would otherwise fill the server's disk.
// The topic prefix begins with the cluster's name, which keeps the slots of two clusters apart.
func objectName(d *definition.Definition, s definition.Source, topicPrefix string) string {
	cluster := strings.TrimSuffix(topicPrefix, "millrace.")
	sum := sha256.Sum256(fmt.Appendf(nil, "%s%s.%s.%s", cluster, d.Spec.Name, s.Name, s.Path))
	return fmt.Sprintf("millrace_%.32s_%x", strings.ToLower(strings.ReplaceAll(d.Spec.Name, "-", "_")), sum[:4])
}

// addTransactionKeys tells the members before a target of transactions which tables must stay together.
func (x *expansion) addTransactionKeys() {
	for _, t := range x.Targets {
		if !t.TakesTransactions() {
			continue
		}
		for _, m := range x.members {
			isBefore := m.Role != api.RoleTarget && (m.Part == t.Name || slices.Contains(x.SourceNames(), m.Part))
			if isBefore {
				tables := m.Config[config.StreamWholeTables] + "|" + cmp.Or(definition.AnyOf(t.Tables...), "(?s:.*)")
				m.Config[config.StreamWholeTables] = strings.TrimPrefix(tables, "|")
			} else if m.Part == t.Name && definition.SuspendsRow(t.OnError) {
				m.Config[config.ParkRows] = "true"
			}
		}
	}
}
