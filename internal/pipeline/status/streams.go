package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// This file translates the reports of tasks into the facts of package control.

// StateOf translates the state that a sink reports for a table.
func StateOf(t api.TableProgress) control.TableState { return tableStates[t.State] }

var tableStates = map[api.TableState]control.TableState{
	api.TableLoading: control.TableLoading, api.TableReloading: control.TableReloading,
	api.TableStreaming: control.TableStreaming, api.TableCatchingUp: control.TableCatchingUp,
	api.TablePaused: control.TablePaused, api.TableSuspended: control.TableSuspended,
}

// MarkerOf returns the progress of a sink's tasks with the tokens of a source connector.
func MarkerOf(sink []api.TaskProgress, source string) (marker control.Marker) {
	for _, task := range sink {
		if m := task.Markers[source]; m.Passed > marker.Passed {
			marker = control.Marker{Passed: m.Passed, Overtaking: m.Overtaking, Checked: m.Checked, Order: m.Order, Gap: m.Gap}
		}
	}
	return marker
}

// GapOf returns the open gap that a source's tasks report for a sink connector.
func GapOf(source []api.TaskProgress, sink string) control.Gap {
	for _, task := range source {
		gap := task.Gap
		if gap != nil && task.State == "RUNNING" && (len(gap.Sinks) == 0 || slices.Contains(gap.Sinks, sink)) {
			return control.Gap{ID: gap.ID, LostLog: gap.LostLog}
		}
	}
	return control.Gap{}
}

// Streams returns the controller's facts for each pair of a source and a target.
func (o Observation) Streams() (streams []control.Stream) {
	for _, target := range o.With(api.RoleTarget) {
		for _, source := range o.With(api.RoleSource) {
			streams = append(streams, o.Stream(source, target))
		}
	}
	return streams
}

// Stream returns the controller's facts about the changes of one source in one sink.
func (o Observation) Stream(source, sink stored.Member) control.Stream {
	tasks := o.Reports[sink.Name].Tasks
	s := control.Stream{
		Source: source.Part, Target: sink.Part, Connectors: control.Connectors{Source: source.Name, Sink: sink.Name},
		Running: !o.Changing(), Marker: MarkerOf(tasks, source.Name), Gap: GapOf(o.Reports[source.Name].Tasks, sink.Name),
		Tables: map[string]control.TableFacts{}, Rescued: slices.Contains(o.Rescued, sink.Name),
	}
	isParked := func(p health.Problem) bool {
		return p.Kind == health.Finding && (p.Code == connectors.CodeRowsParked || contracts.WaitsForStep(p.Code))
	}
	parkedTables := map[string]bool{}
	for _, m := range o.Path(source.Part, sink.Part) {
		s.Running = s.Running && o.Runs(m)
		for _, p := range o.Concerns(m) {
			if isParked(p) {
				s.Parked, parkedTables[p.Table] = true, true
			}
		}
	}
	waiting := o.QueuesBetween(source.Part, sink.Part)
	foreign := map[string]bool{}
	for _, p := range o.Reports[sink.Name].Problems {
		foreign[p.Table] = foreign[p.Table] || p.Code == connectors.CodeTableOwned
	}
	selected, damage, hasOneSource := definition.Selection(o.Spec), o.damageIn(sink), len(o.With(api.RoleSource)) == 1
	saved, missed := o.savedCounts(sink), o.missedReports(sink)
	report, _ := o.SavedReport(sink)
	for _, task := range tasks {
		hasLag := false
		for _, t := range task.Tables {
			// A sink knows a table's source only from its first event on.
			isOfSource := t.Source == source.Name || t.Source == "" && hasOneSource
			if !isOfSource || !selected(t.Table) {
				continue
			}
			_, queued := waiting.before(t.Table)
			facts := control.TableFacts{
				State: StateOf(t), Damage: damage[t.Table], Rows: t.RowsLoaded, RowsLoaded: t.RowsLoaded, Changes: t.Changes,
				Loads:         control.Loads{First: t.RowsLoaded > 0, ReloadedUnixMS: t.ReloadedUnixMS},
				MissedDeletes: task.MissedDeletes[t.Table], Queued: queued > 0, Parked: parkedTables[t.Table],
				Saved: saved[t.Table].Rows, Saving: saved[t.Table].Uncounted, Unswept: report.Unswept[t.Table],
				MissedReports: missed[t.Table],
			}
			if proof := o.Proofs[CopyID{source.Name, sink.Name, t.Table}]; proof != nil {
				facts.Rows = max(facts.Rows, proof.Rows)
			}
			if foreign[t.Table] { // no comparison, repair or reload can help
				facts.State = control.TablePaused
			}
			if t.State == api.TableStreaming && !hasLag { // it is the same for all such tables of a task
				t.LagMS = max(t.LagMS, 0)
				s.Lag, hasLag = max(s.Lag, time.Duration(o.lag(t, sink))*time.Millisecond), true
			}
			s.Tables[t.Table] = facts
		}
	}
	return s
}

// damageIn returns a sink's own reports of wrong copies, by their tables.
func (o Observation) damageIn(sink stored.Member) map[string]control.Damage {
	isMirror := slices.ContainsFunc(o.Spec.Targets, func(t api.PipelineTarget) bool {
		return definition.NameOf(t) == sink.Part && cmp.Or(t.Shape, definition.ShapeMirror) == definition.ShapeMirror
	})
	damage := map[string]control.Damage{}
	for _, p := range o.Reports[sink.Name].Problems {
		switch {
		case p.ByLeader || damage[p.Table] == control.Withheld:
		case p.Code == connectors.CodeRepairUnconfirmed:
			damage[p.Table] = control.Withheld
		case p.Action != connectors.ActionReload:
		case p.Code == connectors.CodeRemovedColumnKept && isMirror:
			damage[p.Table] = control.Exposed
		case p.Code == connectors.CodeCopyDiffers || p.Code == connectors.CodeRecordsLost:
			damage[p.Table] = cmp.Or(damage[p.Table], control.Flawed)
		}
	}
	return damage
}

// IsStranded reports whether a member cannot continue, because records are lost.
func (o Observation) IsStranded(m stored.Member) bool {
	return slices.ContainsFunc(o.Reports[m.Name].Problems, func(p health.Problem) bool {
		return p.Code == connectors.CodeRecordsLost && p.Action == connectors.ActionReset
	})
}

// GetsReplaced reports whether the controller gives a member new connectors by itself.
func (o Observation) GetsReplaced(m stored.Member) bool {
	return o.IsStranded(m) && o.IsReplaceable(m) && !o.asksToReplace(m)
}

func (o Observation) asksToReplace(m stored.Member) bool {
	return o.CopyStates[control.ID{Target: m.Part}].AwaitsUser()
}

// IncludesTable reports whether a list has a table. Any of the names may lack its schema.
func IncludesTable(list []string, table string) bool {
	return slices.ContainsFunc(list, func(name string) bool {
		return name == table || strings.HasSuffix(name, "."+table) || strings.HasSuffix(table, "."+name)
	})
}

// GroupOf returns control.Policy.Group: the label of the first step among the joins and sums that are
// connected with a schema.table.
func GroupOf(route []definition.Step, table string) (label string) {
	connected := []string{table}
	isConnected := func(name string) bool { return IncludesTable(connected, name) }
	for range route { // each pass finds at least one further step
		for _, step := range slices.Backward(route) {
			if tables := step.JoinedTables(); slices.ContainsFunc(tables, isConnected) {
				connected, label = append(connected, tables...), step.Label
			}
		}
	}
	return label
}
