package contract

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

const everySink = "*"

// Terms say how each sink ends the pending reload of a table. A source stores them with the reload,
// and adds all requests that the reload serves. The zero value lets all sinks remove any rows.
type Terms struct {
	// Limited, Keeping and Confirmed are as in connectors.TableEvent.
	Limited   string `json:"limited,omitempty"`
	Keeping   string `json:"keeping,omitempty"`
	Confirmed string `json:"confirmed,omitempty"`
	// Asked lists the only sinks that need the reload. If it reaches others too, they are limited.
	Asked string `json:"asked,omitempty"`
	// LostLog means that the reload replaces changes which the source has missed.
	LostLog bool `json:"lost_log,omitempty"`
	// Repair means that the reload replaces a requested comparison.
	Repair bool `json:"repair,omitempty"`
	// Automatic and Wanted are as in connectors.TableEvent.
	Automatic bool   `json:"automatic,omitempty"`
	Wanted    string `json:"wanted,omitempty"`
}

// With adds the Removal, LostLog, Planned and Wanted of a request.
func (t Terms) With(r connectors.ReloadRequest) Terms {
	switch r.Removal {
	case connectors.RemoveAll:
	case connectors.RemoveNone:
		t.Keeping = addSinks(t.Keeping, r.For)
	default:
		t.Limited = addSinks(t.Limited, r.For)
	}
	if r.Wanted != "" {
		t.Wanted = addSinks(t.Wanted, r.Wanted)
	}
	t.LostLog = t.LostLog || r.LostLog
	t.Automatic = t.Automatic || !r.Planned
	return t
}

// Confirm adds a user's wish to remove any rows from some sinks, or from all if sinks is empty. A
// wish to keep the rows of all sinks has no exceptions, so only a confirmation for all replaces it.
func (t Terms) Confirm(sinks string) Terms {
	t.Confirmed, t.Keeping = addSinks(t.Confirmed, sinks), withoutSinks(t.Keeping, cmp.Or(sinks, everySink))
	return t
}

// Limit limits all sinks for which no user has decided.
func (t Terms) Limit() Terms {
	t.Limited = everySink
	return t
}

// AfterLostLog is Limit, and withdraws the confirmations: users gave them for other source data.
func (t Terms) AfterLostLog() Terms {
	t.Confirmed = ""
	return t.Limit()
}

// CauseLostLog is the connectors.TableEvent.Cause of a reload with LostLog.
const CauseLostLog = "may have changes in a lost part of the log"

// Apply adds the terms to an event of their table.
func (t Terms) Apply(e *connectors.TableEvent) {
	e.Doubted = t.Limited == everySink
	if e.Reload == "" {
		return
	}
	e.Automatic, e.Wanted = t.Automatic, t.Wanted
	e.Limited, e.Keeping, e.Confirmed = t.Limited, t.Keeping, t.Confirmed
	if isWidened := t.Asked != "" && t.Asked != e.For; isWidened {
		e.Limited, e.Exempt = everySink, withoutSinks(t.Asked, t.Limited)
	}
	if t.LostLog && e.Kind == connectors.TableReloadEnded {
		e.Cause = cmp.Or(e.Cause, CauseLostLog)
	}
}

// addSinks adds the For of a request to a list of Terms.
func addSinks(list, sinks string) string {
	if list == everySink || sinks == everySink || sinks == "" {
		return everySink
	}
	names := strings.Split(strings.TrimPrefix(list+","+sinks, ","), ",")
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ",")
}

func withoutSinks(list, others string) string {
	if others == everySink {
		return ""
	}
	isOther := func(name string) bool { return slices.Contains(strings.Split(others, ","), name) }
	return strings.Join(slices.DeleteFunc(strings.Split(list, ","), isOther), ",")
}
