package workerplugins

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// Key is a config key in a form that JSON can hold: its own fields hide the functions.
type Key struct {
	configdef.Key
	Check, Recommend, Pattern struct{} `json:",omitzero"`
}

// Description has the fields of a connectors.Plugin or a connectors.Part that a leader needs.
type Description struct {
	Class, Version, Doc string
	Aliases             []string
	// Either Kind or Part is set.
	Kind                         connectors.Kind
	Part                         connectors.PartKind
	KeyConverter, ValueConverter string
	Converts, Rows, OffsetsEnd   bool
	ChecksOffsets                bool
	ValidateTime                 time.Duration
	Keys                         []Key

	spec *configdef.Spec
}

// standIns has the spec of each registered stand-in as a key.
var standIns sync.Map

// IsStandIn reports whether the plugin or part with a spec only stands in for that of another node.
func IsStandIn(spec *configdef.Spec) bool {
	_, ok := standIns.Load(spec)
	return ok
}

// ownClasses describes this node's classes without their keys.
func ownClasses() (out []Description) {
	for _, p := range connectors.All() {
		out = append(out, Description{
			Class: p.Class, Version: p.Version, Doc: p.Doc, Aliases: p.Aliases, Kind: p.Kind, spec: p.Spec,
			KeyConverter: p.KeyConverter, ValueConverter: p.ValueConverter, Converts: p.Converts, Rows: p.Rows,
			OffsetsEnd: p.OffsetsEnd, ChecksOffsets: p.CheckOffset != nil || p.AlterOffsets != nil,
			ValidateTime: p.ValidateTime,
		})
	}
	for _, p := range connectors.Parts() {
		out = append(out, Description{Class: p.Class, Version: p.Version, Part: p.Kind, spec: p.Spec})
	}
	return slices.DeleteFunc(out, func(d Description) bool { return IsStandIn(d.spec) })
}

// Describe returns this node's classes whose full name is among names.
func Describe(names []string) (out []Description) {
	for _, d := range ownClasses() {
		if slices.Contains(names, d.Class) {
			for _, k := range d.spec.Keys() {
				d.Keys = append(d.Keys, Key{Key: k})
			}
			out = append(out, d)
		}
	}
	return out
}

// Register adds a stand-in, which cannot run tasks. It stays until the process ends. alterOffsets must pass a change of
// offsets to a worker.
func (d *Description) Register(
	alterOffsets func(context.Context, map[string]string, []connectors.Offset) error,
) (err error) {
	defer func() { // the registry and configdef panic at a name that is taken, or at an invalid key
		if cause := recover(); cause != nil {
			err = fmt.Errorf("cannot register plugin %s of a worker: %v", d.Class, cause)
		}
	}()
	keys := make([]configdef.Key, len(d.Keys))
	for i := range d.Keys {
		keys[i] = d.Keys[i].Key
	}
	spec := configdef.New(keys...)
	standIns.Store(spec, true)
	if d.Part != "" {
		open := func(context.Context, connectors.PartConfig) (connectors.PartInstance, error) {
			return nil, connectors.Retriable(fmt.Errorf("this node does not have the plugin with class %s", d.Class))
		}
		connectors.RegisterPart(connectors.Part{Class: d.Class, Kind: d.Part, Version: d.Version, Spec: spec, Open: open})
		return nil
	}
	p := connectors.Plugin{
		Class: d.Class, Version: d.Version, Doc: d.Doc, Aliases: d.Aliases, Kind: d.Kind, Spec: spec,
		KeyConverter: d.KeyConverter, ValueConverter: d.ValueConverter, Converts: d.Converts, Rows: d.Rows,
		OffsetsEnd: d.OffsetsEnd, ValidateTime: d.ValidateTime,
		Validate: func(context.Context, map[string]string) []configdef.Problem { return nil },
	}
	if d.ChecksOffsets {
		p.AlterOffsets = alterOffsets
	}
	// Plans and comparisons test a task for optional interfaces, and nil has none.
	if d.Kind == connectors.KindSource {
		p.NewSource = func() connectors.SourceTask { return nil }
	} else {
		p.NewSink = func() connectors.SinkTask { return nil }
	}
	connectors.Register(p)
	return nil
}
