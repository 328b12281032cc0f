package pipeline

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
)

const (
	keyOutputTopic = "transform.output.topic"
	retryPrefix    = "errors.retry."
	keySlot        = "slot.name"
	// stepMessageBytesMax lets the largest row of a stream topic pass a step.
	stepMessageBytesMax = 96 << 20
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
			keys[config.ConnectorClass], keys["topics"] = classTransform, topic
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

// mirrorsExactly reports whether all targets hold the source's rows unchanged in SQL tables. Only such targets can run
// a cascade, delete one of several equal rows, or keep a value that an update omits.
func (d *definition) mirrorsExactly() bool {
	return len(d.spec.Steps) == 0 && d.spec.ShardColumn == "" &&
		!slices.ContainsFunc(d.targets, func(t target) bool { return t.system.class != classSQL || t.Shape != shapeMirror })
}

func (d *definition) sourceConfig(s source, topicPrefix string) settings {
	c := s.system.connect(s.address)
	noun, exact := "table", d.mirrorsExactly()
	switch s.system.class {
	case classMongoDB:
		noun = "collection"
	case classMySQL:
		if exact {
			c["cascade.mode"], c["key.update.mode"] = "describe", "update"
		} else {
			c["cascade.mode"], c["keyless.mode"] = "reload", "reload"
		}
	case classPostgres:
		c[keySlot], c["publish.via.partition.root"] = d.slotName(s, topicPrefix), "true"
		c["publication.guard.enabled"] = "true"
		if !exact {
			c["toast.mode"], c["keyless.mode"] = "read", "reload"
		}
	}
	if exact && s.system.class != classMongoDB && !d.readsRecords(s) {
		c["value.converter.canal.rows"] = "batch"
	}
	writesFiles := slices.ContainsFunc(d.targets, func(t target) bool { return t.system.class == classFile })
	// Without a reload, old rows would get the default of a new column without passing the steps.
	if (writesFiles || len(d.spec.Steps) > 0) && s.system.class != classMongoDB {
		c["alter.mode"] = "reload"
	}
	maps.Copy(c, settings{
		config.ConnectorClass: s.system.class, "topic.prefix": s.Name, connectors.TableEventsKey: "true",
		"snapshot.mode": "when_needed", "shard.column": d.spec.ShardColumn,
		noun + ".include.list": anyOf(d.spec.Tables...), noun + ".exclude.list": anyOf(d.excluded(s)...),
	})
	return merge(c, s.Config)
}

// recordKeys matches the config keys that may need a message with a key for each row.
var recordKeys = regexp.MustCompile(`converter|^(transforms|message\.key|pk\.|primary\.key|tombstones|errors\.)`)

// readsRecords reports whether the user has set such a key for a source or any target.
func (d *definition) readsRecords(s source) bool {
	keys := slices.Collect(maps.Keys(s.Config))
	for _, t := range d.targets {
		keys = slices.AppendSeq(keys, maps.Keys(t.Config))
	}
	return slices.ContainsFunc(keys, recordKeys.MatchString)
}

// excluded returns the patterns of the tables that a source skips. They include the pipeline's own copies.
func (d *definition) excluded(s source) []string {
	patterns := append([]string{ownTables}, d.spec.Exclude...)
	for _, t := range d.targets {
		switch {
		case !overlaps(s, t) || s.server() != t.server():
		case t.system == postgresTarget:
			patterns = append(patterns, literal(t.Schema)+".*")
		default:
			patterns = append(patterns, literal(t.path)+".*")
		}
	}
	return patterns
}

// slotName does not depend on the pipeline's ID. So the SQL in a plan names the right publication, and a pipeline that
// is created again takes over the slot, which would otherwise fill the server's disk.
// The topic prefix begins with the cluster's name, which keeps the slots of two clusters apart.
func (d *definition) slotName(s source, topicPrefix string) string {
	cluster := strings.TrimSuffix(topicPrefix, "millrace.")
	sum := sha256.Sum256(fmt.Appendf(nil, "%s%s.%s.%s", cluster, d.spec.Name, s.Name, s.path))
	return fmt.Sprintf("millrace_%.32s_%x", strings.ToLower(strings.ReplaceAll(d.spec.Name, "-", "_")), sum[:4])
}

// stepConfig returns the keys of a step as a transform connector has them.
func stepConfig(s source, step api.PipelineStep) settings {
	c := settings{"transform.mapping": step.Mapping, "function.name": step.Function}
	if step.Function != "" {
		c[retryPrefix+"timeout"] = "-1"
	}
	if len(step.Tables) > 0 {
		c["transform.tables"] = s.Name + `\.` + anyOf(step.Tables...)
	}
	return merge(c, step.Config)
}

// embedStep moves a step into its source, unless it needs a connector of its own. That saves a topic, and keeps masked
// values out of Kafka.
func embedStep(source, step settings) bool {
	const prefix = "transforms.step1."
	keys := settings{prefix + "type": "function"}
	for key, value := range step {
		switch {
		case key == "transform.mapping":
			keys[prefix+"type"], keys[prefix+"expression"] = "mapping", value
		case key == "transform.mapping.cost.max":
			keys[prefix+"cost.max"] = value
		case key == "transform.tables":
			keys[prefix+"tables"] = value
		case strings.HasPrefix(key, retryPrefix):
			keys[key] = cmp.Or(source[key], value)
		case strings.HasPrefix(key, "function."):
			keys[prefix+key] = value
		default:
			return false
		}
	}
	maps.Copy(source, keys)
	source["transforms"] = strings.TrimPrefix(source["transforms"]+",step1", ",")
	return true
}

func (d *definition) targetConfig(t target, streams []string) settings {
	c, names := t.system.connect(t.address), d.namingOf(t)
	maps.Copy(c, settings{
		config.ConnectorClass: t.system.class, "topics": strings.Join(streams, ","),
		t.system.formatKey: names.fallback, "table.routes": names.routes(),
		"paused.tables": strings.Join(d.spec.Paused, ","), "truncate.enabled": "true",
	})
	if t.system.class != classSearch { // that sink always writes null
		c["zero.dates"] = "null"
	}
	if t.system.class == classFile {
		c["add.fields"], c["shard.column"] = "op,source.ts_ms,version", d.spec.ShardColumn
		return merge(c, t.Config)
	}
	maps.Copy(c, settings{
		"schema.evolution": "evolve", "rename.enabled": "true", "retype.enabled": "true",
		"drop.enabled": strconv.FormatBool(t.OnDrop == "drop"), "table.shape": t.Shape,
	})
	if d.spec.ShardColumn != "" {
		c["shard.column"], c["table.merge.enabled"] = d.spec.ShardColumn, "true"
	}
	c["table.replace.enabled"] = strconv.FormatBool(t.OnExisting == "replace")
	if t.system == postgresTarget && t.Schema != "" {
		c["offsets.table"] = t.Schema + ".millrace_offsets"
	}
	return merge(c, t.Config)
}

// contentKeys match the config keys that decide where rows come from, what they contain, and where they go.
var contentKeys = regexp.MustCompile(`^(` + strings.Join([]string{
	`connector\.class|topics|slot\.name|publication\.name|(offsets|versions)\.(table|index)`,
	`database\.(hostname|port|dbname|include\.list)|mongodb\.connection\.string|ssh\.host`,
	`connection\.url|hostname|port|database|iceberg\.catalog\.(type|uri|warehouse)|store\.url|file\.path`,
	`table\.(routes|shape)|shard\.column|keyless\.mode|message\.key\.columns|skipped\.operations|.*\.format`,
	`(column|field|pk\.|predicates|transform|join\.|aggregate\.|function\.|key\.converter|value\.converter).*`,
}, "|") + `)$`)

// tuningKeys match the limits of functions and the size of messages, which do not change any rows.
var tuningKeys = regexp.MustCompile(
	`canal\.rows|function\.(instances|batch|start|idle|drain|max|memory|cpu|files|processes)\.`)

// needsReload reports whether the rows that the old connectors have copied are incomplete or wrong for the new ones.
func needsReload(old *Pipeline, members []Member) bool {
	content := func(c settings) settings {
		c = maps.Clone(c)
		maps.DeleteFunc(c, func(key, _ string) bool { return !contentKeys.MatchString(key) || tuningKeys.MatchString(key) })
		return c
	}
	return slices.ContainsFunc(members, func(m Member) bool {
		return !maps.Equal(content(old.member(m.Name).Config), content(m.Config))
	})
}
