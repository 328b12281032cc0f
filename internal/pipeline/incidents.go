package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

const (
	incidentsMax      = 50
	incidentTablesMax = 10
	incidentBytesMax  = 1000
	// incidentQuiet is the time within which a repeat joins the earlier incident.
	incidentQuiet = 10 * time.Minute
)

// history is the leader's stored record of a pipeline. Later versions read its JSON: only add fields.
type history struct {
	Incidents []api.Incident `json:"incidents"`
	// CoveredMS is the time of the latest reload that Incidents has.
	CoveredMS int64 `json:"covered"`
	// DownMS has, for each source connector that does not run, the time at which it was first seen so.
	DownMS map[string]int64 `json:"down,omitempty"`
	// Sinks has the connector of each target of events, and Sources that of each source.
	Sinks   map[string]string `json:"sinks,omitempty"`
	Sources map[string]string `json:"sources,omitempty"`
	// States has the result of statesBefore for each sink of events.
	States map[string][]string `json:"states,omitempty"`
	// Totals has the counters of each target.
	Totals map[string]totals `json:"totals,omitempty"`
	// Gaps has the latest gap of each source and target that Incidents has.
	Gaps map[string]string `json:"gaps,omitempty"`
	// Masks has the masks on the way to each target, as of the leader's last look.
	Masks map[string][]maskStep `json:"masks,omitempty"`
	// Unmasked has, for each target, the tables in which a new mask could not reach all rows.
	Unmasked map[string][]string `json:"unmasked,omitempty"`
	// DiscardedUS has the time of each connector's latest discard that Incidents has.
	DiscardedUS map[string]int64 `json:"discarded,omitempty"`
}

// totals has the rows that repairs have written and deleted, and how often changes were missed.
type totals struct {
	Written int64 `json:"written,omitempty"`
	Deleted int64 `json:"deleted,omitempty"`
	Missed  int64 `json:"missed,omitempty"`
}

func (h *history) addTotals(target string, more totals) {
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
func (h *history) incidentOf(p api.PipelineProblem, all []api.PipelineProblem) api.Incident {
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

// update derives incidents from a status. An incident lasts while a problem has its key.
func (h *history) update(spec api.PipelineSpec, status *api.PipelineStatus, now time.Time) {
	present := map[incidentKey]bool{}
	for _, p := range status.Problems {
		x := h.incidentOf(p, status.Problems)
		present[keyOfIncident(x)] = true
		if h.add(x, p.Table, now) && losesChanges(p) {
			h.addGaps(spec, p.Part, now)
		}
	}
	for i := range h.Incidents {
		// After a change of the leader, the tasks have not reported their problems yet.
		if x := &h.Incidents[i]; x.EndedUnixMS == 0 && !present[keyOfIncident(*x)] &&
			status.State != api.PipelineStarting {
			x.EndedUnixMS = now.UnixMilli()
		}
	}
}

func losesChanges(p api.PipelineProblem) bool {
	return p.Code == string(connectors.CodePositionLost) || p.Code == string(connectors.CodeRecordsLost)
}

// addGaps records a loss of changes in the history targets behind a part. No repair restores versions.
func (h *history) addGaps(spec api.PipelineSpec, part string, now time.Time) {
	isPart := func(t api.PipelineTarget) bool { return nameOf(t) == part }
	for _, t := range spec.Targets {
		if t.Shape == "history" && (isPart(t) || !slices.ContainsFunc(spec.Targets, isPart)) {
			h.note(string(connectors.CodeChangesMissed), nameOf(t), "",
				"The history lacks the versions of the changes that were lost.", now)
		}
	}
}

// addReplacedSinks records that a target of events has got a new connector, or new sources.
func (h *history) addReplacedSinks(p *Pipeline, now time.Time) {
	sinks, sources, hasNewSource := map[string]string{}, map[string]string{}, false
	for _, m := range p.With(api.RoleSource) {
		if m.reloads() != connectors.ReloadsNever { // a queue keeps the place
			sources[m.Part] = m.Name
			hasNewSource = hasNewSource || cmp.Or(h.Sources[m.Part], m.Name) != m.Name
		}
	}
	for _, m := range p.With(api.RoleTarget) {
		if !m.AsTarget().Events {
			continue
		}
		sinks[m.Part] = m.Name
		if former := h.Sinks[m.Part]; former != "" && p.member(former).Name == "" {
			h.note(string(connectors.CodeChangesMissed), m.Part, "",
				"The target has begun anew, and lacks the changes that were still on their way to it.", now)
		} else if h.Sinks[m.Part] != "" && hasNewSource {
			h.note(string(connectors.CodeChangesMissed), m.Part, "",
				"A source has begun anew. The target lacks any changes that the former one had not read.", now)
		}
	}
	h.Sinks, h.Sources = sinks, sources
	h.addNewStates(p, now)
}

// addNewStates records that a step before a kept sink of events has begun with an empty state.
func (h *history) addNewStates(p *Pipeline, now time.Time) {
	states := map[string][]string{}
	for _, m := range p.With(api.RoleTarget) {
		if !m.AsTarget().Events {
			continue
		}
		states[m.Name] = p.statesBefore(m)
		if before, known := h.States[m.Name]; known && hasNewNames(before, states[m.Name]) {
			h.note(string(connectors.CodeChangesMissed), m.Part, "", newStateMessage, now)
		}
	}
	h.States = states
}

// addTransition records the incidents of a copy's new state. It misses none, however short they are.
func (h *history) addTransition(p *Pipeline, t control.Transition, now time.Time) {
	id, before, after := t.ID, t.Before, t.After
	if before.Phase != after.Phase && after.AwaitsUser() {
		if problem, exists := problemOfCopy(p.Spec.Name, id, after); exists {
			h.add(api.Incident{Code: string(problem.Code), Part: id.Target, Message: problem.Message}, id.Table, now)
		}
	}
	if after.Cause == control.LostLog && after.Gap != before.Gap {
		h.addLostLog(p, id, after.Gap, now)
	}
	rows := t.Repaired
	if t.Corrected > 0 {
		h.note(api.IncidentRepair, id.Target, id.Table,
			fmt.Sprintf("Millrace has repaired table %s (rows: %d).", id.Table, t.Corrected), now)
	} else if rows.Total() > 0 && after.Phase != control.Repairing {
		h.note(api.IncidentRepairAttempt, id.Target, id.Table, fmt.Sprintf("Millrace has tried to repair table %s "+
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
	if isNew && p.getsReloadedRows(id.Target) {
		h.note(api.IncidentReload, id.Target, id.Table, fmt.Sprintf("Table %s was loaded again.", id.Table), now)
		h.CoveredMS = max(h.CoveredMS, reloadedMS)
	}
	can := p.End(id.Target).AsTarget()
	isUncompared := after.Cause == control.LostLog && before.Phase != control.Reloading && !before.Reloaded
	if hasRows := !can.Events && !can.Log; isNew && isUncompared && hasRows {
		h.note(string(connectors.CodePositionLost), id.Target, id.Table, fmt.Sprintf("The source has reloaded table %s "+
			"before its comparison. If the table was created anew, as from a dump, the target has the copy's former "+
			"rows in a table NAME__old_HASH.", id.Table), now)
	}
}

// addLostLog records once for each gap that a target of events or files has missed changes.
func (h *history) addLostLog(p *Pipeline, id control.ID, gap string, now time.Time) {
	stream := id.Source + "/" + id.Target
	if can := p.End(id.Target).AsTarget(); !can.Events && !can.Log || h.Gaps[stream] == gap {
		return
	}
	if h.Gaps == nil {
		h.Gaps = map[string]string{}
	}
	h.Gaps[stream] = gap
	h.note(string(connectors.CodeChangesMissed), id.Target, "",
		"The target lacks the changes in the lost part of the source's log.", now)
}

// getsReloadedRows reports whether a target takes the rows of a reload. Most targets of events do not.
func (p *Pipeline) getsReloadedRows(target string) bool {
	if !p.End(target).AsTarget().Events {
		return true
	}
	d, err := define(p.Spec)
	return err == nil && d.target(target).reloads()
}

// note adds an incident without a duration.
func (h *history) note(code, part, table, message string, now time.Time) {
	if code == string(connectors.CodeChangesMissed) {
		h.addTotals(part, totals{Missed: 1})
	}
	h.add(api.Incident{Code: code, Part: part, Message: message, EndedUnixMS: now.UnixMilli()}, table, now)
}

// add adds an incident, or joins it to a recent one with the same key. It returns true if the
// incident begins.
func (h *history) add(x api.Incident, table string, now time.Time) (begins bool) {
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
