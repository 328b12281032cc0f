package snapshot

import (
	"context"
	"fmt"
	"regexp"
	"time"
)

// Progress is how far the read of a table is.
type Progress struct {
	// After holds the key of the last finished chunk as SQL literals; empty: none yet.
	After []string
	// Order is that of the table's rows to which After belongs; empty: not noted.
	Order string
	Gaps  []Gap
	Done  bool
}

// Request is a table that is read while its changes are streamed.
type Request struct {
	Progress
	// Where is an SQL condition that the rows must meet; empty: all rows.
	Where string
	// Expected: it can't be read yet. Ask begins it.
	Expected bool
	// New: nothing of the table was delivered yet, neither rows nor changes.
	New bool
	// Cause is set if the connector has requested the table by itself; see Reread.
	Cause string
	// For is that of the reload's events; see askFor.
	For string
	// cancel ends the read, once it has begun.
	cancel context.CancelFunc
	// since is that of a repeated reload, and zero for other requests.
	since time.Time
	// question is set while the reloadGate holds the request. isConfirmed is a user's answer.
	question    string
	isConfirmed bool
}

// Stored is the snapshot's part of a stored offset.
type Stored struct {
	// Active: the initial snapshot still goes on. Completed: it has ended.
	Active, Completed bool
	// Through: all tables up to this name, in order, are done; Tables has the others that have begun.
	Through string
	Tables  map[string]Progress
	// Runs are further ranges of finished tables, by their first and last names.
	Runs [][2]string
	// Requests are the tables that are read on demand, by name.
	Requests map[string]*Request
	// Captured is what was captured when the offset was written, to tell which tables have joined.
	Captured string
	// Stale are the tables whose copies may differ from them, by name. It may be nil.
	Stale map[string]Stale
	// Empty has the topics of some tables that have had no row yet, by name. It may be nil.
	Empty map[string]any
	// Events is the state of table events, or nil.
	Events *Events
}

// Begin is the place before a snapshot, or that of a task that makes none.
func Begin(initial bool) Stored {
	return Stored{Active: initial, Tables: map[string]Progress{}, Requests: map[string]*Request{}}
}

// complete ends the initial snapshot.
func (p *Stored) complete() {
	p.Active, p.Completed = false, true
	if p.Events != nil {
		p.Events.doubted = false
	}
}

// Encode adds it to an offset.
func (p *Stored) Encode(out map[string]any) {
	if p.Captured != "" {
		out["captured"] = p.Captured
	}
	p.Events.encode(out)
	if len(p.Empty) > 0 {
		out["empty_tables"] = p.Empty
	}
	if len(p.Stale) > 0 {
		out["stale_tables"] = encodeStale(p.Stale)
	}
	if len(p.Requests) > 0 {
		tables := map[string]any{}
		for name, r := range p.Requests {
			table := map[string]any{"after": literals(r.After), "order": r.Order, "where": r.Where}
			if len(r.Gaps) > 0 {
				table[gapsField] = encodeGaps(r.Gaps)
			}
			if r.Expected {
				table["expected"] = true
			}
			if r.New {
				table["new"] = true
			}
			if r.Cause != "" {
				table["cause"] = r.Cause
			}
			if r.For != "" {
				table["for"] = r.For
			}
			tables[name] = table
		}
		out["snapshot_requested"] = tables
	}
	if !p.Active {
		if p.Completed {
			out["snapshot_completed"] = true
		}
		return
	}
	out["snapshot"], out["snapshot_completed"] = "initial", false
	if p.Through != "" {
		out["snapshot_through"] = p.Through
	}
	if len(p.Runs) > 0 {
		var names []any
		for _, run := range p.Runs {
			names = append(names, run[0], run[1])
		}
		out["snapshot_runs"] = names
	}
	p.encodeTables(out)
}

func (p *Stored) encodeTables(out map[string]any) {
	tables, orders, gaps := map[string]any{}, map[string]any{}, map[string]any{}
	for name, t := range p.Tables {
		if t.Done {
			tables[name] = true
			continue
		}
		if tables[name], orders[name] = literals(t.After), t.Order; len(t.Gaps) > 0 {
			gaps[name] = encodeGaps(t.Gaps)
		}
	}
	for field, value := range map[string]map[string]any{
		"snapshot_tables": tables, "snapshot_orders": orders, gapsField: gaps,
	} {
		if len(value) > 0 {
			out[field] = value
		}
	}
}

func decodeKey(literal *regexp.Regexp, table string, stored any) (key []string, err error) {
	list, _ := stored.([]any)
	for _, k := range list {
		lit, _ := k.(string)
		key = append(key, lit)
	}
	if err := checkLiterals(literal, table, key); err != nil {
		return nil, fmt.Errorf("stored offset: %w", err)
	}
	return key, nil
}

func decodeProgress(literal *regexp.Regexp, table string, after, order, gaps any) (p Progress, err error) {
	p.Order, _ = order.(string)
	if p.After, err = decodeKey(literal, table, after); err == nil {
		p.Gaps, err = decodeGaps(literal, table, gaps)
	}
	return p, err
}

func literals(key []string) []any {
	out := make([]any, len(key))
	for i, k := range key {
		out[i] = k
	}
	return out
}

// Decode reads it from an offset, which may be Debezium's. Keys go into statements: literal must match them.
func Decode(m map[string]any, literal *regexp.Regexp) (Stored, error) {
	p := Begin(false)
	switch v := m["snapshot"].(type) {
	case string:
		p.Active = v != "" && v != "false" && v != "FALSE"
	case bool:
		p.Active = v
	}
	if p.Completed, _ = m["snapshot_completed"].(bool); p.Completed {
		p.Active = false
	}
	p.Through, _ = m["snapshot_through"].(string)
	for names, _ := m["snapshot_runs"].([]any); len(names) >= 2; names = names[2:] {
		p.Runs = append(p.Runs, [2]string{fmt.Sprint(names[0]), fmt.Sprint(names[1])})
	}
	p.Empty, _ = m["empty_tables"].(map[string]any)
	p.Captured, _ = m["captured"].(string)
	p.Stale, p.Events = decodeStale(m["stale_tables"]), decodeEvents(m)
	tables, _ := m["snapshot_tables"].(map[string]any)
	orders, _ := m["snapshot_orders"].(map[string]any)
	gaps, _ := m[gapsField].(map[string]any)
	for name, v := range tables {
		switch v := v.(type) {
		case bool:
			p.Tables[name] = Progress{Done: v}
		case []any:
			at, err := decodeProgress(literal, name, v, orders[name], gaps[name])
			if err != nil {
				return p, err
			}
			p.Tables[name] = at
		}
	}
	requested, _ := m["snapshot_requested"].(map[string]any)
	for name, v := range requested {
		m, _ := v.(map[string]any)
		at, err := decodeProgress(literal, name, m["after"], m["order"], m[gapsField])
		if err != nil {
			return p, err
		}
		where, _ := m["where"].(string)
		expected, _ := m["expected"].(bool)
		isNew, _ := m["new"].(bool)
		cause, _ := m["cause"].(string)
		sinks, _ := m["for"].(string)
		p.Requests[name] = &Request{
			Progress: at,
			Where:    where,
			Expected: expected,
			New:      isNew,
			Cause:    cause,
			For:      sinks,
		}
		p.Events.addLegacyTerms(name, cause)
	}
	return p, nil
}
