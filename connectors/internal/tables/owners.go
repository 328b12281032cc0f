package tables

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// Merge is the key that lets several topics share a target table.
const Merge = "table.merge.enabled"

// MergeKey declares Merge in a group of a sink's keys.
func MergeKey(group string) configdef.Key {
	return configdef.Key{
		Name: Merge, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: group,
		Doc: "Whether several topics may share a target whose name contains ${table} or ${topic}, as the shards of a " +
			"table do. Rows with the same key then replace each other. Otherwise the second topic fails the task. " +
			"Topics can always share a fixed name, or a name that a router gives to all of them.",
	}
}

// Owners keeps two source tables from sharing a target table by accident. A target belongs to the first topic that
// writes to it. Sharing is deliberate if the name's format is fixed, if a router has given the records one topic, if a
// function has spread one table over several topics, or if Merge is set.
//
// The owners are stored in the connector's notes, so they hold across restarts and tasks. Without notes they hold for
// the life of the task. A stored owner ends when the connector no longer reads its topic, or names tables differently.
// Owners belongs to one goroutine.
type Owners struct {
	tc        connectors.TaskContext
	formatKey string
	off       bool
	naming    string
	loaded    bool
	stored    map[string]owner // by the name of the note
	granted   map[claim]bool
	last      claim
	sources   map[string]string // the first source table of each target, within this task
	mixed     []connectors.Finding
}

// claim is a target table, a topic as the sink gets it after all transforms, and the database of its record.
type claim struct{ target, topic, database string }

// owner is the value of a note.
type owner struct {
	Target string `json:"target"`
	Topic  string `json:"topic"`
	// Origin is the topic that the connector reads, and Source the table whose rows it has.
	Origin string `json:"origin"`
	Source string `json:"source"`
	// Routed is true if the topic is not named after the source's table.
	Routed bool `json:"routed,omitempty"`
	// Naming is a hash of the settings that decide the target's name.
	Naming string `json:"naming"`
}

const ownerNote = "owner/"

// notInTopics matches the characters that sources replace in the names of topics.
var notInTopics = regexp.MustCompile(`[^A-Za-z0-9._-]`)

// NewOwners returns the guard of a task. format is the format of the targets' names, and formatKey its config key.
func NewOwners(tc connectors.TaskContext, formatKey, format string) *Owners {
	fixed := !strings.Contains(format, "${table}") && !strings.Contains(format, "${topic}")
	h := sha256.New()
	fmt.Fprintf(h, "%q", format)
	for _, key := range slices.Sorted(maps.Keys(tc.Config)) {
		// Only the chain and the routers' own settings are hashed: other settings of transforms can be secrets.
		routes := strings.HasSuffix(key, "regex") || strings.HasSuffix(key, "replacement") || strings.HasSuffix(key, "format")
		if key == "transforms" || key == keyRoutes || strings.HasPrefix(key, "transforms.") && routes {
			fmt.Fprintf(h, "%q%q", key, tc.Config[key])
		}
	}
	return &Owners{
		tc: tc, formatKey: formatKey, naming: hex.EncodeToString(h.Sum(nil)[:8]),
		off:    fixed || strings.EqualFold(strings.TrimSpace(tc.Config[Merge]), "true"),
		stored: map[string]owner{}, granted: map[claim]bool{}, sources: map[string]string{},
	}
}

// Claim returns a *TableError if the target belongs to another topic than that of r. A sink calls it before it changes
// the target in any way. If the target ignores the case of names, the sink passes the name in lower case. Only the
// first call for a target and a topic does I/O.
func (o *Owners) Claim(ctx context.Context, target string, r *record.Record, src *record.Table) error {
	c := claim{target, r.Topic, src.Database}
	if o.off || c == o.last {
		return nil
	}
	if !o.granted[c] {
		me := owner{Target: target, Topic: r.Topic, Origin: r.From(), Source: src.Name, Naming: o.naming}
		if src.Database != "" {
			me.Source = src.Database + "." + src.Name
			me.Routed = !strings.HasSuffix(r.Topic, "."+notInTopics.ReplaceAllString(me.Source, "_"))
		}
		if err := o.claim(ctx, me); err != nil {
			return err
		}
		if len(o.granted) >= maxOwners { // routers can make a topic for each day
			clear(o.granted)
			clear(o.stored)
			clear(o.sources)
			o.loaded = false
		}
		o.reportMixed(me, r)
		o.granted[c] = true
	}
	o.last = c
	return nil
}

// reportMixed reports a topic that brings tables of several databases to one target. Canal's single topic does so by
// accident, and a router in the source on purpose, so it is no error. A router's field in the key keeps rows apart.
func (o *Owners) reportMixed(me owner, r *record.Record) {
	if c, ok := r.Value.(*record.ChangeEvent); !ok || c.Table.Database == "" || c.KeyOnly != nil || r.From() != r.Topic {
		return
	}
	first, known := o.sources[me.Target]
	if !known {
		o.sources[me.Target] = me.Source
	}
	reported := slices.ContainsFunc(o.mixed, func(f connectors.Finding) bool { return f.Table == me.Target })
	if !known || first == me.Source || reported || len(o.mixed) >= maxSaid {
		return
	}
	o.mixed = append(o.mixed, connectors.Finding{
		Code:  connectors.CodeNameConflict,
		Table: me.Target,
		Message: fmt.Sprintf("%s and %s (topic %s) are both written to %s, where rows with the same key replace each other.",
			first, me.Source, me.Topic, me.Target),
	}.WithFix("Give each a name that includes its database (%s), or set %s if they are shards of one table.",
		o.formatKey, configdef.Ref(Merge+"=true")))
	o.tc.SetFindings("mixed tables", slices.Clone(o.mixed)...)
}

// maxOwners bounds the owners in memory (I8).
const maxOwners = 100_000

// claim stores the owner, and then reads the others again. So of two tasks that claim at once, at least one fails.
func (o *Owners) claim(ctx context.Context, me owner) error {
	if !o.loaded {
		if err := o.load(ctx); err != nil {
			return err
		}
	}
	name := ownerNote + me.Topic + "/" + me.Target
	if err := o.conflict(me); err != nil {
		return err
	}
	if known, ok := o.stored[name]; ok && o.holds(known) {
		return nil
	}
	if o.tc.Notes != nil {
		value, err := json.Marshal(me)
		if err != nil {
			return err
		}
		if err := o.degrade(ctx, o.tc.Notes.Save(ctx, connectors.Note{Name: name, Value: value})); err != nil {
			return err
		}
	}
	o.stored[name] = me
	if o.tc.Tasks > 1 {
		if err := o.load(ctx); err != nil {
			return err
		}
	}
	return o.conflict(me)
}

func (o *Owners) load(ctx context.Context) error {
	if o.tc.Notes == nil {
		return nil
	}
	notes, err := o.tc.Notes.Load(ctx)
	if err != nil {
		return o.degrade(ctx, err)
	}
	for name, value := range notes {
		var one owner
		if strings.HasPrefix(name, ownerNote) && json.Unmarshal(value, &one) == nil {
			o.stored[name] = one
		}
	}
	o.loaded = true
	return nil
}

// degrade continues without notes after an error of theirs: a sink's Kafka user may have no access to their topic.
func (o *Owners) degrade(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	o.tc.Notes = nil
	o.tc.SetFindings("table owners", connectors.Finding{
		Code:    connectors.CodeCheckFailed,
		Message: "The sink may not notice that two topics write to the same table: " + err.Error(),
	}.WithFix("Let Millrace read and write that topic and restart the sink, or set %s.", configdef.Ref(Merge+"=true")))
	return nil
}

func (o *Owners) conflict(me owner) error {
	for _, other := range o.stored {
		// Two servers can have a table of the same name, but then both topics are named after it.
		spread := other.Source == me.Source && (other.Routed || me.Routed)
		if other.Target == me.Target && other.Topic != me.Topic && !spread && o.holds(other) {
			return Errorf(me.Target, "%s (topic %s) and %s (topic %s) would both be written to %s, where their rows "+
				"replace each other: give each a name that includes its database or topic (%s), or read only one of the "+
				"topics. If they are shards of one table, set %s",
				other.Source, other.Topic, me.Source, me.Topic, me.Target, o.formatKey, configdef.Ref(Merge+"=true"))
		}
	}
	return nil
}

// holds reports whether an owner can still write to its target with the present config.
func (o *Owners) holds(one owner) bool {
	if one.Naming != o.naming {
		return false
	}
	if list := o.tc.Config["topics"]; strings.TrimSpace(list) != "" {
		isOrigin := func(topic string) bool { return strings.TrimSpace(topic) == one.Origin }
		return slices.ContainsFunc(strings.Split(list, ","), isOrigin)
	}
	pattern := strings.TrimSpace(o.tc.Config["topics.regex"])
	reads, err := regexp.MatchString("^(?:"+pattern+")$", one.Origin)
	return pattern == "" || err != nil || reads
}
