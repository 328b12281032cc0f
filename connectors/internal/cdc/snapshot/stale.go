package snapshot

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// checkCopies is the name of the check that reports stale tables.
const checkCopies = "copies"

// Stale says why the copies of a table may differ from the table. It is stored in the offset, and reported as a
// finding. The source cannot see the copies, so it withdraws the finding when a signal requests the whole table, or
// when it delivers a truncation of the table.
type Stale struct {
	// Cause completes the sentence "table t …", as in "was replaced by another table".
	Cause string
	// Unread means that the copies may lack rows or values. Otherwise they may only have extra rows.
	Unread bool
}

// causeTruncated is stored in offsets and compared, so it must not change. Users read shownTruncated.
const (
	causeTruncated = "was truncated, and " + cdc.KeySkipped + " contains t, so the connector skipped the event"
	shownTruncated = "was truncated, and " + cdc.KeySkipped + " contains t, so Millrace skipped the event"
)

// staleTables keeps Stored.Stale, and reports stale and missing tables as findings. It belongs to
// the stream's goroutine.
type staleTables[K Name] struct {
	log         tableNames[K]
	logger      *slog.Logger
	only        bool
	setFindings func(check string, findings ...connectors.Finding)
	at          *Stored
	announcer   *announcer[K]
	loads       *loadProgress[K]

	// staleChanged means that the findings are out of date.
	staleChanged bool
}

// Leftovers implements Snapshot.Leftovers.
func (n *staleTables[K]) Leftovers(id K, cause string) {
	n.markStale(id.String(), Stale{Cause: cause})
}

// Unread implements Snapshot.Unread.
func (n *staleTables[K]) Unread(id K, cause string) {
	n.markStale(id.String(), Stale{Cause: cause, Unread: true})
}

// mildCauses are the causes for which some targets of events do not ask, the mildest first.
var mildCauses = []string{
	"", connectors.CauseLostValues, connectors.CauseNewCascades, connectors.CauseCreatedAgain,
	connectors.CauseLostPartition,
}

// graverCause returns the cause of a reload that has two. That is the earlier one, unless it is
// milder, and so would hide a loss from the targets of events.
func graverCause(earlier, later string) string {
	if at := slices.Index(mildCauses, earlier); at >= 0 && !slices.Contains(mildCauses[:at], later) {
		return later
	}
	return earlier
}

func (n *staleTables[K]) markStale(name string, s Stale) {
	if old, ok := n.at.Stale[name]; ok && (old.Unread || !s.Unread) {
		old.Cause = graverCause(old.Cause, s.Cause)
		n.at.Stale[name] = old
		return // the earlier finding has the same fix, or a wider one
	}
	if n.at.Stale == nil {
		n.at.Stale = map[string]Stale{}
	}
	n.at.Stale[name] = s
	if n.setFindings == nil {
		f := n.finding(name, s)
		n.logger.Warn("copies of a table may differ from it", "problem", f.Message, "fix", f.Fix)
	}
	n.reportStale()
}

func (n *staleTables[K]) clearStale(name string) {
	if _, ok := n.at.Stale[name]; ok {
		delete(n.at.Stale, name)
		n.reportStale()
	}
}

// reportStale updates the findings. With table events it does so later, because most causes start a reload.
func (n *staleTables[K]) reportStale() {
	if n.announcer.isOn && !n.only {
		n.staleChanged = true
	} else {
		n.publishStale()
	}
}

// publishIfChanged publishes the findings that reportStale has delayed.
func (n *staleTables[K]) publishIfChanged() {
	if n.staleChanged {
		n.publishStale()
	}
}

func (n *staleTables[K]) publishStale() {
	n.staleChanged = false
	if n.setFindings == nil {
		return
	}
	var findings []connectors.Finding
	for _, id := range n.missing() {
		findings = append(findings, cdc.MissingFinding(id.String()))
	}
	for _, name := range slices.Sorted(maps.Keys(n.at.Stale)) {
		if id := n.log.Named(name); !n.announcer.isOn || !n.loads.awaitsLoad(id) || n.loads.sinksOf(id) != "" {
			findings = append(findings, n.finding(name, n.at.Stale[name]))
		}
	}
	n.setFindings(checkCopies, findings...)
}

func (n *staleTables[K]) finding(name string, s Stale) connectors.Finding {
	cause := s.Cause
	if cause == causeTruncated {
		cause = shownTruncated
	}
	f := connectors.Finding{
		Code: connectors.CodeStaleRows, Action: connectors.ActionReload, Table: name,
		Message: fmt.Sprintf("table %s %s: its copies may keep rows that the source no longer has", name, cause),
		Fix:     "empty the copies of the table, or repair them with millrace verify table --repair",
	}
	if s.Unread {
		f.Message = fmt.Sprintf("table %s %s: its copies may differ from it", name, cause)
		f.Code, f.Fix = connectors.CodeCopyDiffers, "empty the copies of the table"
	}
	if n.announcer.isOn && n.announcer.Options.Shape.Stream { // the reload removes the extra rows
		f.Fix = ""
	}
	if !s.Unread && s.Cause == causeTruncated {
		deliver := f.Mentions.Sprintf("set %s=none to deliver later truncations", configdef.Ref(cdc.KeySkipped))
		f.Fix = strings.TrimSuffix(deliver+"; "+f.Fix, "; ")
	}
	if !n.announcer.isOn && !s.Unread {
		f.Fix += " (with " + connectors.TableEventsKey + "=true, a reload also removes the rows from sql sinks)"
	}
	return f
}

func encodeStale(tables map[string]Stale) map[string]any {
	out := make(map[string]any, len(tables))
	for name, s := range tables {
		out[name] = map[string]any{"cause": s.Cause, "unread": s.Unread}
	}
	return out
}

func decodeStale(v any) map[string]Stale {
	tables, _ := v.(map[string]any)
	if len(tables) == 0 {
		return nil
	}
	out := make(map[string]Stale, len(tables))
	for name, v := range tables {
		fields, _ := v.(map[string]any)
		var s Stale
		s.Cause, _ = fields["cause"].(string)
		s.Unread, _ = fields["unread"].(bool)
		out[name] = s
	}
	return out
}

// missing returns the missing tables that the config still selects, in the order of their names.
func (n *staleTables[K]) missing() []K {
	a := n.announcer
	if !a.isOn {
		return nil
	}
	missing := map[K]Listed{}
	for _, e := range a.told.byName {
		if id := a.ID(e.Schema, e.Name); e.Missing && a.Selects(id) {
			missing[id] = Listed{}
		}
	}
	for id := range n.log.Captured() {
		delete(missing, id) // its description follows
	}
	return sortedNames(missing)
}
