package pipeline

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// expand returns the connectors of a pipeline: each source followed by its steps, then the targets.
func (d *definition) expand(id, topicPrefix string) (members []Member) {
	add := func(role, part, label string, c settings) (topic string) {
		name := d.spec.Name + "." + label + "." + id
		c[config.Name] = name
		if role != api.RoleTarget {
			keepTypes(c)
		}
		members = append(members, Member{Name: name, Role: role, Part: part, Config: c})
		return topicPrefix + name
	}
	var streams []string
	for _, s := range d.sources {
		c := d.sourceConfig(s, topicPrefix)
		topic := add(api.RoleSource, s.Name, s.Name, c)
		c[connectors.StreamTopicKey] = topic
		for i, step := range d.spec.Steps {
			keys := stepConfig(s, step)
			if i == 0 && embedStep(c, keys) {
				continue
			}
			keys[config.ConnectorClass], keys[config.Topics] = stepClass(), topic
			topic = add(api.RoleStep, s.Name, fmt.Sprintf("%s.step%d", s.Name, i+1), keys)
			keys[keyOutputTopic], keys["topic.creation.default.partitions"] = topic, "1"
			keys["topic.creation.default.max.message.bytes"] = strconv.Itoa(stepMessageBytesMax)
		}
		streams = append(streams, topic)
	}
	for _, t := range d.targets {
		add(api.RoleTarget, t.Name, t.Name, d.targetConfig(t, streams))
	}
	return members
}

// merge joins defaults and overrides. It leaves out empty defaults.
func merge(defaults, overrides settings) settings {
	maps.DeleteFunc(defaults, func(_, value string) bool { return value == "" })
	maps.Copy(defaults, overrides)
	return defaults
}

// mirrorsExactly reports whether all targets hold the source's rows unchanged, and can follow every
// kind of change.
func (d *definition) mirrorsExactly() bool {
	return len(d.spec.Steps) == 0 && d.spec.ShardColumn == "" &&
		!slices.ContainsFunc(d.targets, func(t target) bool { return !t.endpoint.Target.Exact || t.Shape != shapeMirror })
}

func (d *definition) sourceConfig(s source, topicPrefix string) settings {
	exact := d.mirrorsExactly()
	c := s.endpoint.Source.Config(connectors.SourceRequest{
		Address: &s.Address, Name: s.Name, ShardColumn: d.spec.ShardColumn, ObjectName: d.objectName(s, topicPrefix),
		Database: quote(s.Path), Tables: anyOf(d.spec.Tables...), Exclude: anyOf(d.excluded(s)...), Exact: exact,
		// Without a reload, old rows would get the default of a new column without passing the
		// steps.
		ReloadAltered: len(d.spec.Steps) > 0 ||
			slices.ContainsFunc(d.targets, func(t target) bool { return t.endpoint.Target.Log }),
	})
	c[config.ConnectorClass], c[connectors.TableEventsKey] = s.endpoint.Class, "true"
	batches := exact && !s.endpoint.Source.Documents && !s.readsRecords(s.Config) &&
		!slices.ContainsFunc(d.targets, func(t target) bool { return t.readsRecords(t.Config) })
	if batches {
		c["value.converter.canal.rows"] = "batch"
	}
	return merge(c, s.Config)
}

// recordKeys are the prefixes of the framework's keys that may need a message with a key for each
// row.
var recordKeys = []string{config.KeyConverter, config.ValueConverter, config.HeaderConverter, "transforms", "errors."}

// readsRecords reports whether the user has set such a key, or one of the connector's.
func (a *address) readsRecords(given settings) bool {
	for _, prefix := range slices.Concat(recordKeys, a.endpoint.RecordKeys) {
		for key := range given {
			if strings.HasPrefix(key, prefix) {
				return true
			}
		}
	}
	return false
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
		ShardColumn: d.spec.ShardColumn, Drop: t.OnDrop == "drop", Replace: t.OnExisting == "replace",
	})
	c[config.ConnectorClass], c[config.Topics] = t.endpoint.Class, strings.Join(streams, ",")
	var paused []string
	for _, table := range d.spec.Paused {
		if name, spaced := strings.CutSuffix(table, " "); spaced { // a list's items are trimmed
			table = name + `\x20`
		}
		paused = append(paused, strings.ReplaceAll(table, ",", `\x2c`))
	}
	c[connectors.PausedTablesKey] = strings.Join(paused, ",")
	return merge(c, t.Config)
}

// needsReload reports whether the rows that the old connectors have copied are incomplete or wrong for the new ones.
func needsReload(old *Pipeline, members []Member) bool {
	return slices.ContainsFunc(members, func(m Member) bool {
		return m.keys().ChangesRows(old.member(m.Name).Config, m.Config)
	})
}

// keys declares the keys of a member's config, with their effects on rows.
func (m Member) keys() *configdef.Spec {
	class := m.Config[config.ConnectorClass]
	spec := config.Connector(connectors.KindSink) // only targets are in programs, which this node may lack
	if p, ok := connectors.Lookup(class); ok {
		spec = config.Full(p)
	}
	if e := connectors.EndpointOf(class); e != nil {
		spec = spec.Declare(e.RowEffects...)
	}
	// The other settings of transforms and converters fall to their prefixes, because their
	// defaults vary.
	staying := slices.DeleteFunc(smt.SpecOf(m.Config).With(convert.AllSettings()).Keys(),
		func(k configdef.Key) bool { return k.Rows != configdef.RowsStay })
	return configdef.New(staying...).With(spec)
}
