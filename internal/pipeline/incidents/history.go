package incidents

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	incidentsMax      = 50
	incidentTablesMax = 10
	incidentBytesMax  = 1000
	// incidentQuiet is the time within which a repeat joins the earlier incident.
	incidentQuiet = 10 * time.Minute
)

// History is the leader's stored record of a pipeline. Later versions read its JSON: only add fields.
type History struct {
	Incidents []api.Incident `json:"incidents"`
	// CoveredMS is the time of the latest reload that Incidents has.
	CoveredMS int64 `json:"covered"`
	// DownMS has, for each source connector that does not run, the time at which it was first seen so.
	DownMS map[string]int64 `json:"down,omitempty"`
	// Sinks has the connector of each target of events, and Sources that of each source.
	Sinks   map[string]string `json:"sinks,omitempty"`
	Sources map[string]string `json:"sources,omitempty"`
	// States has the result of StatesBefore for each sink of events.
	States map[string][]string `json:"states,omitempty"`
	// Totals has the counters of each target.
	Totals map[string]totals `json:"totals,omitempty"`
	// Gaps has the latest gap of each source and target that Incidents has.
	Gaps map[string]string `json:"gaps,omitempty"`
	// Masks has the masks on the way to each target, as of the leader's last look.
	Masks map[string][]stored.MaskStep `json:"masks,omitempty"`
	// Unmasked has, for each target, the tables in which a new mask could not reach all rows.
	Unmasked map[string][]string `json:"unmasked,omitempty"`
	// Escaped has these masks, by target.
	Escaped map[string][]stored.MaskStep `json:"escaped,omitempty"`
	// DiscardedUS has the time of each connector's latest discard that Incidents has.
	DiscardedUS map[string]int64 `json:"discarded,omitempty"`
}

// totals has the rows that repairs have written and deleted, and how often changes were missed.
type totals struct {
	Written int64 `json:"written,omitempty"`
	Deleted int64 `json:"deleted,omitempty"`
	Missed  int64 `json:"missed,omitempty"`
}

func (h *History) addTotals(target string, more totals) {
	if h.Totals == nil {
		h.Totals = map[string]totals{}
	}
	sum := h.Totals[target]
	h.Totals[target] = totals{sum.Written + more.Written, sum.Deleted + more.Deleted, sum.Missed + more.Missed}
}

// incidentKey is equal for the occurrences of one incident.
type incidentKey struct{ code, part, message string }

// keyOfIncident includes the message if that names particular rows or files.
func keyOfIncident(x api.Incident) incidentKey {
	if x.Code == api.IncidentSkip || x.Code == string(connectors.CodeRecordUnfit) {
		return incidentKey{x.Code, x.Part, storedMessage(x.Message)}
	}
	return incidentKey{code: x.Code, part: x.Part}
}

func storedMessage(message string) string {
	return strings.ToValidUTF8(message[:min(len(message), incidentBytesMax)], "")
}

// incidentOf returns the incident of a problem. Between two failures, a source reports its unfit
// record in other words. That finding belongs to the present failure, or else to the open incident.
func (h *History) incidentOf(p api.PipelineProblem, all []api.PipelineProblem) api.Incident {
	x := api.Incident{Code: cmp.Or(p.Code, api.IncidentFailure), Part: p.Part, Message: p.Message}
	if p.Code != string(connectors.CodeRecordUnfit) || p.EndedTask {
		return x
	}
	for _, other := range all {
		if other.Code == x.Code && other.Part == x.Part && other.EndedTask {
			x.Message = other.Message
			return x
		}
	}
	for _, old := range h.Incidents {
		if old.Code == x.Code && old.Part == x.Part && old.EndedUnixMS == 0 {
			x.Message = old.Message
		}
	}
	return x
}

// Update derives incidents from a status. An incident lasts while a problem has its key.
func (h *History) Update(spec api.PipelineSpec, shown *api.PipelineStatus, now time.Time) {
	present := map[incidentKey]bool{}
	for _, p := range shown.Problems {
		x := h.incidentOf(p, shown.Problems)
		present[keyOfIncident(x)] = true
		if h.add(x, p.Table, now) && status.LosesChanges(p) {
			h.addGaps(spec, p.Part, now)
		}
	}
	for i := range h.Incidents {
		// After a change of the leader, the tasks have not reported their problems yet.
		if x := &h.Incidents[i]; x.EndedUnixMS == 0 && !present[keyOfIncident(*x)] &&
			shown.State != api.PipelineStarting {
			x.EndedUnixMS = now.UnixMilli()
		}
	}
}

// addGaps records a loss of changes in the history targets behind a part. No repair restores versions.
func (h *History) addGaps(spec api.PipelineSpec, part string, now time.Time) {
	isPart := func(t api.PipelineTarget) bool { return definition.NameOf(t) == part }
	for _, t := range spec.Targets {
		if t.Shape == "history" && (isPart(t) || !slices.ContainsFunc(spec.Targets, isPart)) {
			h.Note(string(connectors.CodeChangesMissed), definition.NameOf(t), "",
				"The history lacks the versions of the changes that were lost.", now)
		}
	}
}

// AddReplacedSinks records that a target of events has got a new connector, or new sources.
func (h *History) AddReplacedSinks(p *stored.Pipeline, now time.Time) {
	sinks, sources, hasNewSource := map[string]string{}, map[string]string{}, false
	for _, m := range p.With(api.RoleSource) {
		if m.Reloads() != connectors.ReloadsNever { // a queue keeps the place
			sources[m.Part] = m.Name
			hasNewSource = hasNewSource || cmp.Or(h.Sources[m.Part], m.Name) != m.Name
		}
	}
	for _, m := range p.With(api.RoleTarget) {
		if !m.AsTarget().Events {
			continue
		}
		sinks[m.Part] = m.Name
		if former := h.Sinks[m.Part]; former != "" && p.Member(former).Name == "" {
			h.Note(string(connectors.CodeChangesMissed), m.Part, "",
				"The target has begun anew, and lacks the changes that were still on their way to it.", now)
		} else if h.Sinks[m.Part] != "" && hasNewSource {
			h.Note(string(connectors.CodeChangesMissed), m.Part, "",
				"A source has begun anew. The target lacks any changes that the former one had not read.", now)
		}
	}
	h.Sinks, h.Sources = sinks, sources
	h.addNewStates(p, now)
}

// addNewStates records that a step before a kept sink of events has begun with an empty state.
func (h *History) addNewStates(p *stored.Pipeline, now time.Time) {
	states := map[string][]string{}
	for _, m := range p.With(api.RoleTarget) {
		if !m.AsTarget().Events {
			continue
		}
		states[m.Name] = p.StatesBefore(m)
		if before, known := h.States[m.Name]; known && stored.HasNewNames(before, states[m.Name]) {
			h.Note(string(connectors.CodeChangesMissed), m.Part, "", NewStateMessage, now)
		}
	}
	h.States = states
}

// AddTransition records the incidents of a copy's new state. It misses none, however short they are.
func (h *History) AddTransition(p *stored.Pipeline, t control.Transition, now time.Time) {
	id, before, after := t.ID, t.Before, t.After
	if before.Phase != after.Phase && after.AwaitsUser() {
		if problem, exists := status.ProblemOfCopy(p.Spec.Name, id, after); exists {
			h.add(api.Incident{Code: string(problem.Code), Part: id.Target, Message: problem.Message}, id.Table, now)
		}
	}
	if after.Cause == control.LostLog && after.Gap != before.Gap {
		h.addLostLog(p, id, after.Gap, now)
	}
	rows := t.Repaired
	if t.Corrected > 0 {
		h.Note(api.IncidentRepair, id.Target, id.Table,
			fmt.Sprintf("Millrace has repaired table %s (rows: %d).", id.Table, t.Corrected), now)
	} else if rows.Total() > 0 && after.Phase != control.Repairing {
		h.Note(api.IncidentRepairAttempt, id.Target, id.Table, fmt.Sprintf("Millrace has tried to repair table %s "+
			"(rows: %d), but the next comparison has not found it equal.", id.Table, rows.Total()), now)
	}
	if t.Reloaded && after.Damage != control.Withheld {
		rows = before.Found.Counts
	}
	if rows.Total() > 0 {
		h.addTotals(id.Target, totals{Written: rows.Missing + rows.Changed, Deleted: rows.Extra})
	}
	// Without an earlier state, as after an upgrade, CoveredMS tells whether the reload is known.
	reloadedMS := after.Loads.ReloadedUnixMS
	isNew := reloadedMS > before.Loads.ReloadedUnixMS && (before.Loads.First || reloadedMS > h.CoveredMS)
	if isNew && getsReloadedRows(p, id.Target) {
		h.Note(api.IncidentReload, id.Target, id.Table, fmt.Sprintf("Table %s was loaded again.", id.Table), now)
		h.CoveredMS = max(h.CoveredMS, reloadedMS)
	}
	can := p.End(id.Target).AsTarget()
	isUncompared := after.Cause == control.LostLog && before.Phase != control.Reloading && !before.Reloaded
	if hasRows := !can.Events && !can.Log; isNew && isUncompared && hasRows {
		h.Note(string(connectors.CodePositionLost), id.Target, id.Table, fmt.Sprintf("The source has reloaded table %s "+
			"before its comparison. If the table was created anew, as from a dump, the target has the copy's former "+
			"rows in a table NAME__old_HASH.", id.Table), now)
	}
}

// addLostLog records once for each gap that a target of events or files has missed changes.
func (h *History) addLostLog(p *stored.Pipeline, id control.ID, gap string, now time.Time) {
	stream := id.Source + "/" + id.Target
	if can := p.End(id.Target).AsTarget(); !can.Events && !can.Log || h.Gaps[stream] == gap {
		return
	}
	if h.Gaps == nil {
		h.Gaps = map[string]string{}
	}
	h.Gaps[stream] = gap
	h.Note(string(connectors.CodeChangesMissed), id.Target, "",
		"The target lacks the changes in the lost part of the source's log.", now)
}

// getsReloadedRows reports whether a target takes the rows of a reload. Most targets of events do not.
func getsReloadedRows(p *stored.Pipeline, target string) bool {
	if !p.End(target).AsTarget().Events {
		return true
	}
	d, err := definition.Define(p.Spec)
	return err == nil && d.Target(target).Reloads()
}

// Note adds an incident without a duration.
func (h *History) Note(code, part, table, message string, now time.Time) {
	if code == string(connectors.CodeChangesMissed) {
		h.addTotals(part, totals{Missed: 1})
	}
	h.add(api.Incident{Code: code, Part: part, Message: message, EndedUnixMS: now.UnixMilli()}, table, now)
}

// add adds an incident, or joins it to a recent one with the same key. It returns true if the
// incident begins.
func (h *History) add(x api.Incident, table string, now time.Time) (begins bool) {
	at := slices.IndexFunc(h.Incidents, func(old api.Incident) bool {
		isAlike := keyOfIncident(old) == keyOfIncident(x)
		return isAlike && (old.EndedUnixMS == 0 || now.Sub(time.UnixMilli(old.EndedUnixMS)) < incidentQuiet)
	})
	if begins = at < 0 || h.Incidents[at].EndedUnixMS > 0; at < 0 {
		if len(h.Incidents) >= incidentsMax {
			oldest := max(0, slices.IndexFunc(h.Incidents, func(old api.Incident) bool { return old.EndedUnixMS > 0 }))
			h.Incidents = slices.Delete(h.Incidents, oldest, oldest+1)
		}
		x.BeganUnixMS = now.UnixMilli()
		x.Message = storedMessage(x.Message)
		at, h.Incidents = len(h.Incidents), append(h.Incidents, x)
	}
	stored := &h.Incidents[at]
	if stored.EndedUnixMS > 0 {
		stored.QuietMS += max(0, now.UnixMilli()-stored.EndedUnixMS)
	}
	stored.EndedUnixMS = x.EndedUnixMS
	if begins {
		stored.Count++
	}
	if table != "" && len(stored.Tables) < incidentTablesMax && !slices.Contains(stored.Tables, table) {
		stored.Tables = append(slices.Clip(stored.Tables), table)
	}
	return begins
}

const NewStateMessage = "A join, sum or function before the target begins with an empty state. For changes during " +
	"its load, a function's results can be incomplete. Those of a join or sum arrive after the load, and are " +
	"complete only if the source logs old rows."

// Saved rows must not outlast a mask that hides their values. Nobody can tell whether a function or
// an edited mapping hides more than before, so each new one counts as stricter, unless it only adds
// columns.

// maskPatience is the time after a new mask in which the loads for it begin.
const maskPatience = time.Minute

// FollowMasks notes the masks that an edit has added.
func (h *History) FollowMasks(o status.Observation, now time.Time) {
	next := map[string][]stored.MaskStep{}
	for _, sink := range o.With(api.RoleTarget) {
		before, isKnown := h.Masks[sink.Part]
		masks := append([]stored.MaskStep{}, o.MasksOf(sink.Part)...)
		for i := range masks {
			m := &masks[i]
			if at := slices.IndexFunc(before, m.IsWithin); at >= 0 {
				old := before[at]
				m.AddedUnixMS, m.OnlyAdds, m.NewColumns = old.AddedUnixMS, old.OnlyAdds, old.NewColumns
			} else if isKnown && !m.IsFirstList(before) {
				*m = addedMask(*m, before, now)
			}
			if m.AddedUnixMS > 0 && now.Sub(time.UnixMilli(m.AddedUnixMS)) > maskPatience && o.StreamsAll(sink, m.Tables) {
				m.AddedUnixMS = 0
			}
		}
		next[sink.Part] = masks
	}
	h.Masks = next
}

// addedMask returns a mask that an edit has added. It continues a mask that it extends, if the loads
// for that one have not ended.
func addedMask(m stored.MaskStep, before []stored.MaskStep, now time.Time) stored.MaskStep {
	m = m.After(before)
	m.AddedUnixMS = now.UnixMilli()
	if at := slices.IndexFunc(before, m.Extends); m.OnlyAdds && at >= 0 && before[at].AddedUnixMS > 0 {
		old := before[at]
		m.AddedUnixMS, m.OnlyAdds = old.AddedUnixMS, old.OnlyAdds
		m.NewColumns = slices.Concat(old.NewColumns, m.NewColumns)
	}
	return m
}

// IsMaskedSince reports whether an edit after a time may hide values of a target's saved rows.
func (h *History) IsMaskedSince(target string, saved guard.SavedTable, unixMS int64) bool {
	return slices.ContainsFunc(h.Masks[target], func(m stored.MaskStep) bool {
		return m.AddedUnixMS > unixMS && m.Hides(saved)
	})
}
