package snapshot

import (
	"crypto/rand"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	checkGap     = "lost log"
	causeLostLog = contract.CauseLostLog
	causeUnequal = "is not known to equal its copy"
)

// gap stands for the changes that copies may lack, until a comparison has found and repaired them.
type gap struct {
	id string
	// requested is false after a lost log. Otherwise only sinks need the comparison, or all if that is
	// empty.
	requested bool
	sinks     string
}

func (g gap) isLostLog() bool { return g.id != "" && !g.requested }

// First returns the state of a source without an offset.
func First(o *cdc.Options) Stored {
	first := Begin(o.SnapshotMode != "no_data")
	if r := o.Reloads; o.ComparesGaps && len(r) > 0 && r[0].ID == 1 && r[0].Repair && r[0].For == "" {
		first.Active, first.Completed = false, true
	}
	return first
}

// AfterLostLog returns the state with which a source continues at the end of its log, if a
// comparison is to find the changes that it has missed since p. Otherwise it needs a new snapshot.
func (p *Stored) AfterLostLog(o *cdc.Options) (next Stored, ok bool) {
	if !o.ComparesGaps || !p.Completed || p.Events == nil {
		return next, false
	}
	next = Begin(false)
	next.Completed, next.Stale, next.Events = true, p.Stale, p.Events.Doubted()
	next.Events.doubted, next.Events.gap = false, gap{id: rand.Text()}
	for name, r := range p.Requests { // their earlier chunks are outdated too
		next.Requests[name] = &Request{Where: r.Where, Expected: r.Expected, Cause: r.Cause, For: r.For}
		next.Events.terms.limit(name)
	}
	return next, true
}

// gapTracker opens, reports and closes the gap in Events. It belongs to the stream's goroutine.
type gapTracker[K Name, P Place[P]] struct {
	log         tableNames[K]
	setFindings func(check string, findings ...connectors.Finding)
	at          *Stored
	announcer   *announcer[K]
	loads       *loadProgress[K]
	owed        *owedDescriptions[K]
	requests    *readRequests[K, P]

	// showsGap means that the finding of a gap may be shown.
	showsGap bool
}

// resumeGap loads the tables that no sink knows, if a task starts after a lost log.
func (n *gapTracker[K, P]) resumeGap() {
	a, g := n.announcer, n.at.Events.gap
	for _, id := range n.announced() {
		if g.isLostLog() && a.told.byName[id.String()] == nil && !n.loads.Reading(id) {
			n.requests.Reload(id, causeLostLog)
			n.at.Events.terms.markGap(id.String(), false)
		}
	}
	n.showsGap = true
	n.reportGap()
}

// announced returns the captured tables that the stream does not leave out.
func (n *gapTracker[K, P]) announced() (ids []K) {
	for id := range n.log.Captured() {
		if omits := n.announcer.Omits; omits == nil || !omits(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// serveRepair describes all tables again, and opens a gap for some sinks. Tables without a key are
// read instead, because no comparison sees the numbers that stand for their keys.
func (n *gapTracker[K, P]) serveRepair(sinks string) {
	a, g := n.announcer, &n.at.Events.gap
	if g.id == "" {
		*g = gap{requested: true, sinks: sinks}
	}
	g.id, g.sinks = rand.Text(), cdc.JoinSinks(g.sinks, sinks)
	for _, id := range n.announced() {
		if e := a.told.byName[id.String()]; e != nil {
			if e.Keyless {
				n.reloadForGap(id, sinks, true)
			}
			n.owed.oweUnseen(id)
		}
	}
	n.showsGap = true
	n.reportGap()
}

// reloadForGap reads a table instead of comparing it. sinks applies only to a requested gap.
func (n *gapTracker[K, P]) reloadForGap(id K, sinks string, requested bool) {
	if requested {
		n.requests.askFor(id, connectors.ReloadRequest{For: sinks}, causeUnequal)
	} else {
		n.requests.Replace(id, causeLostLog)
	}
	n.at.Events.terms.markGap(id.String(), requested)
}

// reportGap shows the gap. Its finding stays until the reloads for it have ended too.
func (n *gapTracker[K, P]) reportGap() {
	a, g := n.announcer, n.at.Events.gap
	if !n.showsGap {
		return
	}
	a.showGap(connectors.Gap{ID: g.id, LostLog: g.isLostLog(), For: g.sinks})
	lost, requested := g.isLostLog(), g.requested
	for _, t := range n.at.Events.terms {
		lost, requested = lost || t.LostLog, requested || t.Repair
	}
	n.showsGap = lost || requested
	if n.setFindings != nil {
		n.setFindings(checkGap, cdc.GapFindings(lost, requested)...)
	}
}

// closeGap takes a contract.CloseGapSignal. One offset has both its reloads and the end of the gap.
func (n *gapTracker[K, P]) closeGap(data string) error {
	var openID string
	if n.announcer.isOn {
		openID = n.at.Events.gap.id
	}
	request, err := cdc.ParseCloseGap(data, openID)
	if err != nil {
		return err
	}
	g, listed := n.at.Events.gap, map[string]bool{}
	for _, name := range request.Reload {
		listed[name] = true
	}
	for _, id := range n.announced() {
		if request.All || listed[id.String()] {
			n.reloadForGap(id, g.sinks, g.requested)
		}
	}
	n.at.Events.gap = gap{}
	n.reportGap()
	return nil
}
