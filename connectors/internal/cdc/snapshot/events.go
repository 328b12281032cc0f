package snapshot

import (
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
)

// Events is the part of an offset that makes table events appear exactly once.
type Events struct {
	// listed means that all tables that are not in owed have been described. Each task compares all tables
	// with their last descriptions, so the offset needs only those that are owed with force.
	listed  bool
	owed    map[string]*owed
	reloads map[string]reload
	repeats map[string]repeat
	// pages is the number of the directory's notes.
	pages int
	// hasFirstNames means that the note of firstNames belongs to this offset.
	hasFirstNames bool
	// hasContracts means that the tables have been described since the config got its contracts.
	hasContracts bool
	// inserts counts the rows from the log that extend has numbered.
	inserts int64
	// served is the highest ID of a connectors.ReloadRequest that has become reloads.
	served uint64
	// ordered is the same for contract.OrdersSignal.
	ordered uint64
	terms   reloadTerms
	// doubted means that the running initial snapshot follows a lost log, so its reloads are limited.
	doubted bool
	// hasJumped means that the task does not continue at the stored position. It is not stored.
	hasJumped bool
	// gap is zero unless copies wait for a comparison.
	gap gap
	// state is the version of the connectors.State that is true at this offset, or empty.
	state string
}

// owed is a table whose description is not emitted yet. A new pointer replaces it at each change of the table.
type owed struct {
	// force means that the sinks need the description even if it is the same as the last one.
	force bool
}

const eventsField = "table_events"

func newEvents() *Events {
	return &Events{
		owed: map[string]*owed{}, reloads: map[string]reload{}, repeats: map[string]repeat{}, terms: reloadTerms{},
	}
}

// Anew returns the state for a new initial snapshot of the same copies. e may be nil.
func (e *Events) Anew() *Events {
	if e == nil {
		return nil
	}
	out := newEvents()
	out.pages, out.inserts, out.hasJumped = e.pages, e.inserts, true
	out.hasFirstNames, out.hasContracts = e.hasFirstNames, e.hasContracts
	out.served, out.ordered, out.terms = e.served, e.ordered, maps.Clone(e.terms)
	return out
}

// Doubted is Anew for a snapshot that replaces a lost or unreadable part of the log.
func (e *Events) Doubted() *Events {
	out := e.Anew()
	if out != nil {
		out.doubted = true
		for name, t := range out.terms {
			out.terms[name] = t.AfterLostLog()
		}
	}
	return out
}

// hasLostLog reports whether the source's data may be another than that of the copies.
func (e *Events) hasLostLog() bool { return e.doubted || e.gap.isLostLog() }

// addLegacyTerms reads a request of release 0.4, where only the cause marks the reload of a gap.
func (e *Events) addLegacyTerms(name, cause string) {
	if e != nil && (cause == causeLostLog || cause == causeUnequal) {
		if _, stored := e.terms[name]; !stored {
			e.terms.markGap(name, cause == causeUnequal)
		}
	}
}

func (e *Events) encode(out map[string]any) {
	if e == nil {
		return
	}
	names, reloads, repeats := map[string]any{}, map[string]any{}, map[string]any{}
	for name, o := range e.owed {
		if o.force {
			names[name] = o.force
		}
	}
	for name, r := range e.reloads {
		fields := map[string]any{"id": r.id, "cause": r.cause}
		if reloads[name] = fields; r.sinks != "" {
			fields["for"] = r.sinks
		}
	}
	for name, r := range e.repeats {
		repeats[name] = r.cause
	}
	state := map[string]any{
		"pages": strconv.Itoa(e.pages), "inserts": strconv.FormatInt(e.inserts, 10),
	}
	for field, tables := range map[string]map[string]any{"owed": names, "reloads": reloads, "repeats": repeats} {
		if len(tables) > 0 {
			state[field] = tables
		}
	}
	if e.served > 0 {
		state["served"] = strconv.FormatUint(e.served, 10)
	}
	if e.ordered > 0 {
		state["ordered"] = strconv.FormatUint(e.ordered, 10)
	}
	if len(e.terms) > 0 {
		text, _ := json.Marshal(e.terms) // they have only plain values
		state["terms"] = string(text)
	}
	if e.hasFirstNames {
		state["first_names"] = true
	}
	if e.hasContracts {
		state["contracts"] = true
	}
	if e.doubted {
		state["doubted"] = true
	}
	if e.gap.id != "" {
		state["gap"] = e.gap.id
	}
	if e.gap.requested {
		state["gap_for"] = e.gap.sinks
	}
	if e.state != "" {
		state["state"] = e.state
	}
	out[eventsField] = state
}

func decodeEvents(offset map[string]any) *Events {
	state, ok := offset[eventsField].(map[string]any)
	if !ok {
		return nil
	}
	e := newEvents()
	e.pages, _ = strconv.Atoi(fmt.Sprint(state["pages"]))
	e.inserts, _ = strconv.ParseInt(fmt.Sprint(state["inserts"]), 10, 64)
	e.served, _ = strconv.ParseUint(fmt.Sprint(state["served"]), 10, 64)
	e.ordered, _ = strconv.ParseUint(fmt.Sprint(state["ordered"]), 10, 64)
	e.doubted, _ = state["doubted"].(bool)
	e.hasFirstNames, _ = state["first_names"].(bool)
	e.hasContracts, _ = state["contracts"].(bool)
	var terms reloadTerms
	if text, ok := state["terms"].(string); ok && json.Unmarshal([]byte(text), &terms) == nil {
		maps.Copy(e.terms, terms)
	}
	e.gap.id, _ = state["gap"].(string)
	e.gap.sinks, e.gap.requested = state["gap_for"].(string)
	e.state, _ = state["state"].(string)
	names, _ := state["owed"].(map[string]any)
	for name, force := range names {
		e.owed[name] = &owed{force: force == true}
	}
	reloads, _ := state["reloads"].(map[string]any)
	for name, v := range reloads {
		fields, _ := v.(map[string]any)
		var r reload
		r.id, _ = fields["id"].(string)
		r.cause, _ = fields["cause"].(string)
		r.sinks, _ = fields["for"].(string)
		e.reloads[name] = r
	}
	repeats, _ := state["repeats"].(map[string]any)
	for name, cause := range repeats {
		e.repeats[name] = repeat{cause: fmt.Sprint(cause)}
	}
	return e
}
