package connectors

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// PartKind is the kind of a Part, in the words of Kafka Connect's REST API.
type PartKind string

// The kinds of parts.
const (
	PartConverter       PartKind = "converter"
	PartHeaderConverter PartKind = "header_converter"
	PartTransformation  PartKind = "transformation"
	PartPredicate       PartKind = "predicate"
)

// Part is a plugin's class that configs can name, and that is no connector: a converter, a transform.
type Part struct {
	Class   string
	Kind    PartKind
	Version string
	// Spec declares the part's config keys, without a prefix.
	Spec *configdef.Spec
	// Open starts an instance for a task, and returns when ctx ends. nil: the part is only listed.
	Open func(ctx context.Context, c PartConfig) (PartInstance, error)
}

// PartConfig is the config of an instance of a Part.
type PartConfig struct {
	Connector string
	// Settings are the part's own, without their prefix and with secrets resolved.
	Settings map[string]string
	// Source: the connector is a source. Key: a converter converts keys, not values.
	Source, Key bool
	// Logger is the task's; nil during validation.
	Logger *slog.Logger
}

// PartInstance is a running Part. One goroutine at a time calls it.
type PartInstance interface {
	// Apply processes a record in place, and returns when ctx ends. It reports false if a transform drops the record or
	// a predicate does not hold. A converter replaces values by bytes in a source, and bytes by values in a sink. A
	// Retriable error restarts the task; errors.tolerance handles any other.
	Apply(ctx context.Context, r *record.Record) (bool, error)
	// Close frees the instance.
	Close()
}

var parts struct {
	sync.RWMutex
	list []Part
}

// RegisterPart adds a part. It panics if the part lacks its class or spec.
func RegisterPart(p Part) {
	if p.Class == "" || p.Spec == nil {
		panic(fmt.Sprintf("connectors: part %q without class or spec", p.Class))
	}
	parts.Lock()
	defer parts.Unlock()
	parts.list = append(parts.list, p)
	slices.SortStableFunc(parts.list, func(a, b Part) int { return cmp.Compare(a.Class, b.Class) })
}

// Parts returns the registered parts, sorted by class.
func Parts() []Part {
	parts.RLock()
	defer parts.RUnlock()
	return slices.Clone(parts.list)
}

// LookupPart finds a part that can run. name is its class, optionally after "java:". As in Kafka Connect, the name may
// lack the package and the kind's ending if only one class fits.
func LookupPart(kind PartKind, name string) (Part, bool) {
	name = strings.TrimPrefix(strings.TrimSpace(name), "java:")
	ending := map[PartKind]string{
		PartConverter: "Converter", PartHeaderConverter: "Converter",
		PartTransformation: "Transformation", PartPredicate: "Predicate",
	}[kind]
	var fit []Part
	for _, p := range Parts() {
		simple := p.Class[strings.LastIndexByte(p.Class, '.')+1:]
		if p.Kind == kind && p.Open != nil && (p.Class == name || simple == name || simple == name+ending) {
			fit = append(fit, p)
		}
	}
	if len(fit) == 0 || fit[0].Class != fit[len(fit)-1].Class {
		return Part{}, false
	}
	return fit[0], true
}
