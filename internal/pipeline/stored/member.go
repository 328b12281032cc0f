package stored

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/padding"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// MembersOf returns the connectors of a source or target, with its steps.
func MembersOf(members []Member, part string) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Part != part })
}

// The plan of a new target for an application looks for a schema that the application has installed.
// It stores the result in the sink's config, from which later changes of the pipeline inherit it.

// HasInstalledSchema reports whether an application has created the target's tables.
func (m Member) HasInstalledSchema() bool {
	return strings.EqualFold(strings.TrimSpace(m.Config[contract.InstalledSchemaKey]), "true")
}

// InstalledKeysBack returns the keys for the sink of the pipeline back. Its plan finds the others.
func (m Member) InstalledKeysBack() definition.Settings {
	const durations = contract.InstalledSchemaKey + ".durations"
	keys := definition.Settings{contract.InstalledSchemaKey: "true"}
	if unit := m.Config[durations]; unit != "" {
		keys[durations] = unit
	}
	return keys
}

// WithOwner returns one of a sink's configs with the name of its pipeline.
func (m Member) WithOwner(c map[string]string) map[string]string {
	pipeline, _, _ := strings.Cut(m.Name, ".")
	return contract.WithPipeline(c, pipeline)
}

// CallAs calls f with a sink's task and config, if the task implements T.
func CallAs[T any](m Member, f func(task T, config definition.Settings) error) error {
	return m.Call(func(p *connectors.Plugin, resolved definition.Settings) error {
		if task, ok := pairing.TaskOf(p).(T); ok {
			return f(task, m.WithOwner(resolved))
		}
		return nil
	})
}

// RecordCutover records a step of the cut-over in a target that is a SQL mirror.
func (m Member) RecordCutover(ctx context.Context, step guard.OwnerState) error {
	return CallAs(m, func(sink contract.CutoverRecorder, c definition.Settings) error {
		if len(contract.LayoutOf(sink, c).Current) > 0 {
			return nil
		}
		return sink.RecordCutover(ctx, c, step)
	})
}

// TrimsChar reports whether the sink removes the padding of char(n) values.
func (m Member) TrimsChar() bool {
	return strings.EqualFold(strings.TrimSpace(m.Config[config.TrimChar]), "true")
}

// CompletesChanges reports whether a source gives each changed row a record with a key.
func (m Member) CompletesChanges() bool {
	return strings.EqualFold(strings.TrimSpace(m.Config[connectors.CompleteChangesKey]), "true")
}

// DeclaresPadding reports whether a source's messages show that a column is padded. Only Canal JSON
// has the source's types, and for an array of a domain it has only the domain's name.
func (m Member) DeclaresPadding(c *record.Column) bool { return padding.Has(c) && m.WritesCanal() }

// WritesCanal reports whether a source's messages are Canal JSON.
func (m Member) WritesCanal() bool {
	format := convert.NameOf(m.Config[config.ValueConverter])
	return format == "" || format == convert.CanalJSON
}

// Member is a connector of a pipeline.
type Member struct {
	// Role is api.RoleSource, api.RoleStep or api.RoleTarget. Part is the name of the source or target in the spec.
	Name   string                `json:"name"`
	Role   string                `json:"role"`
	Part   string                `json:"part"`
	Config map[string]string     `json:"config"`
	State  commandv1.TargetState `json:"-"`
}

const (
	Running = commandv1.TargetState_TARGET_STATE_RUNNING
	Paused  = commandv1.TargetState_TARGET_STATE_PAUSED
	Stopped = commandv1.TargetState_TARGET_STATE_STOPPED
)

// Topic returns the stream topic that the member writes. It is empty for a target.
func (m Member) Topic() string {
	return cmp.Or(m.Config[connectors.StreamTopicKey], m.Config[definition.KeyOutputTopic])
}

// Endpoint returns the endpoint of the member's connector. It is zero for a step.
func (m Member) Endpoint() connectors.Endpoint {
	return *cmp.Or(connectors.EndpointOf(m.Config[config.ConnectorClass]), &connectors.Endpoint{})
}

// AsSource returns the capabilities of a source. They are zero for other members.
func (m Member) AsSource() connectors.SourceEndpoint {
	return *cmp.Or(m.Endpoint().Source, &connectors.SourceEndpoint{})
}

// AsTarget returns the capabilities of a target. They are zero for other members.
func (m Member) AsTarget() connectors.TargetEndpoint {
	return *cmp.Or(m.Endpoint().Target, &connectors.TargetEndpoint{Events: m.Config[config.StreamEvents] != ""})
}

// ReadsLaterVersions reports whether a source reads a row after its update, and so can get a later
// version.
func (m Member) ReadsLaterVersions() bool {
	later := m.AsSource().ReadsLater
	return later != nil && later(m.Config)
}

// Call runs f with the member's plugin and its resolved config. The error contains no resolved secret.
func (m Member) Call(f func(p *connectors.Plugin, resolved definition.Settings) error) error {
	p, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	if !ok {
		return fmt.Errorf("this node lacks the plugin %s", m.Config[config.ConnectorClass])
	}
	resolved, problems := config.Resolve(m.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	return config.NewRedactor(m.Config).Error(f(tabular.Adapt(p, resolved), resolved))
}

// Reloads returns a source's ability to read its records again.
func (m Member) Reloads() connectors.Reloads { return m.AsSource().ReloadsOf(m.Config) }

// SharesObjects reports whether another connector takes over a source's objects, such as its
// replication slot.
func (m Member) SharesObjects(other Member) bool {
	return !slices.ContainsFunc(append([]string{config.ConnectorClass}, m.AsSource().ObjectKeys...),
		func(key string) bool { return m.Config[key] != other.Config[key] })
}

// CanReplay reports whether the target may get a change again.
func (m Member) CanReplay() bool { return m.AsTarget().Events && m.AsTarget().NoReplay == "" }

// CleanTime limits the removal of one slot, and other work that may be left undone.
const CleanTime = 15 * time.Second

// HasSeveralSources reports whether the member is a sink that reads several topics.
func (m Member) HasSeveralSources() bool { return m.Role == api.RoleTarget && len(m.Inputs()) > 1 }

// WithTasks returns a copy of a sink with the given number of tasks.
func (m Member) WithTasks(tasks int) Member {
	m.Config = maps.Clone(m.Config)
	delete(m.Config, config.TasksMax)
	if tasks > 1 {
		m.Config[config.TasksMax] = strconv.Itoa(tasks)
	}
	return m
}

// Label names a member as the pipeline's file does, for use inside a sentence.
func (m Member) Label() string {
	if m.Role == api.RoleStep {
		return fmt.Sprintf("a step of %q", m.Part)
	}
	return fmt.Sprintf("the %s %q", m.Role, m.Part)
}

// This file finds the kept sinks of events that need more than a restart, by comparing the connectors
// before and after a change.

// Inputs returns the topics that a step or sink reads.
func (m Member) Inputs() []string {
	return strings.FieldsFunc(m.Config[config.Topics], func(r rune) bool { return r == ',' })
}

// TakesTransactions reports whether the sink's function gets whole transactions.
func (m Member) TakesTransactions() bool {
	return m.Config[definition.TransformsKey+"."+definition.AliasFunction+"."+transform.Transactions] != ""
}

// StepAlias returns the alias of a member that is a step.
func (m Member) StepAlias() string { return config.StepAlias(m.Name, m.Config) }

// FirstAlias returns the alias in a step connector's name.
func (m Member) FirstAlias() string { return config.FirstAlias(m.Name) }

// HasHelpers reports whether the further tasks of a connector only help with loads.
func (m Member) HasHelpers() bool {
	plugin, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	if !ok || plugin.NewSink == nil {
		return ok && plugin.Helpers
	}
	_, shares := plugin.NewSink().(loadSharer)
	return shares
}

// loadSharer is a sink whose first task offers parts of a load to the others.
type loadSharer interface {
	OfferedLoad(ctx context.Context, tp connectors.TopicPartition) (int64, error)
}
