package connectors

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// Kind says what a connector does.
type Kind string

// The kinds of connectors. A transform runs a function between topics; Kafka Connect's clients see it as a sink that
// also writes.
const (
	KindSource    Kind = "source"
	KindSink      Kind = "sink"
	KindTransform Kind = "transform"
)

// Plugin describes one connector class.
type Plugin struct {
	// Class is the value of connector.class, for instance "mysql".
	Class string
	// Aliases are other class names that mean the same, so that existing configs run as they are.
	Aliases []string
	Kind    Kind
	Version string
	// Doc is one sentence: what it does.
	Doc string
	// Spec declares the connector's own config keys.
	Spec *configdef.Spec
	// KeyConverter and ValueConverter are what key.converter and value.converter are when neither the config nor the
	// worker says: names in internal/format/convert ("canal-json", "json", "string", "bytes"). Empty: the worker's.
	KeyConverter   string
	ValueConverter string
	// JSONConverter is the converter that Kafka Connect's class JsonConverter stands for; empty: json.
	JSONConverter string
	// JSONSchemas: that class puts schemas around what a source writes unless schemas.enable says otherwise, as in Kafka Connect.
	JSONSchemas bool

	// Transactions, of a source, says that its batches tell where its transactions end, if they are asked to (SourceContext.Whole).
	Transactions bool

	// Helpers, of a source without a Plan, gives it tasks.max tasks, if it has Kafka's transactions. Task 0 follows
	// the source and takes the signals. The others only write rows of its snapshot; see SourceContext.Peers.
	Helpers bool

	// Watches, of a source, says that its tasks have something to tell while they are paused, as of the log that a server keeps for them: they begin then, too.
	Watches bool

	// Rows, of a sink, asks for change events where values are plain rows too: structs or JSON objects, with the record's key as the
	// primary key, and tombstones as their deletes. The table of such an event is the last part of its topic's name. The key of a
	// delete that was a tombstone is in Table.MessageKey: it need not be the table's own.
	Rows bool

	// Lean, of a sink, says that it reads neither the Key of a record with a change event, nor an update's old values
	// outside the table's key. The worker may then leave Key nil, and give After as Before.
	Lean bool

	// Converts says that the tasks run the config's converters and transforms themselves, as those of another
	// program do. Keys and values of records are then the bytes of messages, and Validate answers for all keys that
	// are not the framework's.
	Converts bool

	// Delegated, with Converts, returns the keys of the converters and transforms that the worker runs for a config; nil:
	// none. Keys and values of the task's records are then Kafka Connect's JSON with schemas. It does no I/O. Optional.
	Delegated func(config map[string]string) map[string]string

	// Adapt, of a sink, is for what ValueConverter, Rows and Lean are only with some configs: it changes them
	// in a copy of the plugin. Optional.
	Adapt func(p *Plugin, config map[string]string)

	// Validate looks at what the spec alone can't: does the server answer, are the privileges there. It gets a config whose
	// keys parse, and must return when ctx ends, which is after less than 2 s where a client of REST waits. Optional.
	Validate func(ctx context.Context, config map[string]string) []configdef.Problem
	// Inspect takes the place of Validate for a connector whose keys depend on the config, as those of a config's
	// transforms do. It also returns what it knows of each key. Only with Converts. Optional.
	Inspect func(ctx context.Context, config map[string]string) ([]configdef.Problem, []KeyState)
	// ValidateTime gives Validate another limit than these 2 s. It is for checks that have to start a program first.
	ValidateTime time.Duration

	// Diagnose looks for what Validate lets pass and people should know before it hurts: logs that are kept for a short time, tables
	// without a key. It is for a person who asks (millrace doctor source), gets a config that Validate found good, with secrets resolved,
	// and must return when ctx ends. Optional.
	Diagnose func(ctx context.Context, config map[string]string) ([]Diagnosis, error)

	// Leaves tells what stays in the system that a connector reads or writes when the connector is deleted, and how to remove it. config may have references
	// in the place of secrets. It does no I/O. Optional: nothing does.
	Leaves func(config map[string]string) []Diagnosis

	// Plan splits the connector into at most maxTasks task configs. It is called on a worker with secrets resolved, may
	// talk to the source, and must return when ctx ends. What it returns is stored, so it must pass references, not
	// secrets: it gets the raw config too and builds on that. nil means: one task for sources, maxTasks for others, each
	// with the connector's config.
	Plan func(ctx context.Context, req PlanRequest) ([]map[string]string, error)

	// NewPlanner makes a planning half that lives as long as the tasks. It takes the place of Plan. Optional.
	NewPlanner func() Planner

	// CheckOffset judges an offset of a source that somebody wants to store, before it is stored: is the partition one of this config's, can a
	// task go on from the position. A nil position forgets the partition. config has its secrets resolved. Optional: anything goes.
	CheckOffset func(config map[string]string, o Offset) error

	// AlterOffsets is called before a user's change of offsets is stored, with all offsets of the change. It may apply
	// them to another system, or refuse them. A nil position forgets a partition. The offsets of a sink have the keys
	// kafka_topic, kafka_partition and kafka_offset. config has its secrets resolved. Optional.
	AlterOffsets func(ctx context.Context, config map[string]string, offsets []Offset) error

	// OffsetsEnd: the source's tasks forget offsets (a nil position) when they are done with what these are of. That a
	// connector has none at all is then no sign that they were lost.
	OffsetsEnd bool

	// Preview, of a source, returns about the first records that a new connector with this config would read. It leaves
	// nothing behind: no offset, lock, slot or subscription. config is valid and has its secrets resolved. It returns
	// when ctx ends, with what it has by then. Optional.
	Preview func(ctx context.Context, config map[string]string, most int) ([]record.Record, error)

	// ListTables, of a source, lists the tables that it could capture. config has its secrets resolved and may lack all
	// but how to connect. It must return when ctx ends. Optional.
	ListTables func(ctx context.Context, config map[string]string) ([]Listed, error)

	// Tables tells where the tables are that the connector reads or writes, by a config that is valid and has its secrets resolved. It does no
	// I/O. Optional.
	Tables func(config map[string]string) (*Tables, error)

	// Find, of a sink, reads the row that a record leads to in the target, as it is now; nil: the record leads to none.
	// config is valid and has its secrets resolved. It writes nothing, and must return when ctx ends. Optional.
	Find func(ctx context.Context, config map[string]string, r *record.Record) (*Found, error)

	// NewSource makes a task of a KindSource; NewSink of a KindSink. They do no I/O.
	NewSource func() SourceTask
	NewSink   func() SinkTask
}

// KeyState is what a connector says of one key, given a whole config.
type KeyState struct {
	Key configdef.Key
	// Recommended are values that fit the rest of the config.
	Recommended []string
	// Hidden: the key has no effect with this config, and forms leave it out.
	Hidden bool
}

// Listed is a table that a source could capture.
type Listed struct {
	Schema, Name string
	// Rows is an estimate; below 0: not known.
	Rows int64
	// Captured reports whether the config captures it, into Topic.
	Captured bool
	Topic    string
}

// PlanRequest is what Plan works on.
type PlanRequest struct {
	// Config has its secrets resolved; Raw has the references.
	Config   map[string]string
	Raw      map[string]string
	MaxTasks int
	// Offset returns the stored offset of a source partition, nil when there is none. Only a Planner gets it.
	Offset func(ctx context.Context, partition map[string]any) (map[string]any, error)
}

// Planner is a planning half that may watch the outside system and ask for a new plan. It runs while its
// connector does. All methods are called from one goroutine.
type Planner interface {
	// Plan is Plugin.Plan, but for two things: no task at all is a valid answer, and it is called again when
	// Changed says so.
	Plan(ctx context.Context, req PlanRequest) ([]map[string]string, error)
	// Changed receives nil when Plan may have another answer, and the reason when the connector has failed.
	Changed() <-chan error
	// Close frees everything. Called once.
	Close() error
}

var registry = struct {
	mu      sync.RWMutex // guards: plugins, names
	plugins map[string]*Plugin
	names   map[string]*Plugin
}{plugins: map[string]*Plugin{}, names: map[string]*Plugin{}}

// Register adds a plugin to the binary. It is called from init and panics on a mistake of the programmer's: a class
// name taken twice, no spec, or a kind without its maker.
func Register(p Plugin) {
	if p.Class == "" || p.Spec == nil {
		panic("connectors: plugin without class or spec")
	}
	if (p.Kind == KindSource) != (p.NewSource != nil) || (p.Kind == KindSink) != (p.NewSink != nil) {
		panic(fmt.Sprintf("connectors: plugin %s: its kind does not match its constructor", p.Class))
	}
	registry.mu.Lock()
	defer registry.mu.Unlock()
	for _, name := range append([]string{p.Class}, p.Aliases...) {
		if _, taken := registry.names[name]; taken {
			panic(fmt.Sprintf("connectors: class %s registered twice", name))
		}
		registry.names[name] = &p
	}
	registry.plugins[p.Class] = &p
}

// Lookup finds a plugin by class or alias. Kafka Connect's rule holds too: a simple name, with or without its
// "Connector" ending, finds a class with a Java package.
func Lookup(class string) (*Plugin, bool) {
	registry.mu.RLock()
	defer registry.mu.RUnlock()
	if p, ok := registry.names[class]; ok {
		return p, true
	}
	if class == "" || strings.Contains(class, ".") {
		return nil, false
	}
	var found *Plugin
	for _, name := range slices.Sorted(maps.Keys(registry.names)) {
		simple := name[strings.LastIndexByte(name, '.')+1:]
		if simple != class && strings.TrimSuffix(simple, "Connector") != class {
			continue
		}
		// What is built in keeps its short names.
		if p := registry.names[name]; found == nil || found.Converts && !p.Converts {
			found = p
		}
	}
	return found, found != nil
}

// All returns the plugins, sorted by class.
func All() []*Plugin {
	registry.mu.RLock()
	defer registry.mu.RUnlock()
	out := make([]*Plugin, 0, len(registry.plugins))
	for _, class := range slices.Sorted(maps.Keys(registry.plugins)) {
		out = append(out, registry.plugins[class])
	}
	return out
}
