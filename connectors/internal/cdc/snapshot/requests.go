package snapshot

import (
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// readRequests adds, replaces and stops the requests for reads in Stored.Requests, and delays
// repeated ones. It belongs to the stream's goroutine; readLoop waits for wake.
type readRequests[K Name, P Place[P]] struct {
	log       tableNames[K]
	mark      cdc.Marker
	at        *Stored
	announcer *announcer[K]
	loads     *loadProgress[K]
	inFlight  *openChunks[K, P]
	stale     *staleTables[K]
	owed      *owedDescriptions[K]
	reloads   *reloadEvents[K, P]
	// setFindings may be nil.
	setFindings func(check string, findings ...connectors.Finding)

	// wake has room for one signal that there are new requests.
	wake   chan struct{}
	paused bool
}

// Ask implements Snapshot.Ask.
func (n *readRequests[K, P]) Ask(id K, where string) {
	name := id.String()
	n.reloads.voidReload(name)
	if e := n.at.Events; n.announcer.isOn && where == "" {
		e.terms.askForAll(name)
		if e.doubted || e.gap.id != "" {
			e.terms.limit(name)
		}
	}
	if n.loads.planned(id) {
		if n.loads.expected(id) {
			delete(n.at.Requests, name)
		}
		return
	}
	if r := n.at.Requests[name]; r != nil && r.cancel != nil {
		n.inFlight.dropPass(id) // its waiting chunks must not count as progress of the new request
	}
	n.put(name, &Request{Where: where})
	n.owed.Altered(id) // the sinks hear of the reload before a reader is free
	notify(n.wake)
}

// Join implements Snapshot.Join.
func (n *readRequests[K, P]) Join(id K) {
	n.Ask(id, "")
	if r := n.loads.request(id); r != nil {
		r.New = true
	}
}

// Told implements Snapshot.Told.
func (n *readRequests[K, P]) Told(id K) {
	if len(n.at.Requests) == 0 {
		return
	}
	if r := n.loads.request(id); r != nil {
		r.New = false
	}
}

// Postpone implements Snapshot.Postpone.
func (n *readRequests[K, P]) Postpone(id K) bool {
	r := n.loads.request(id)
	if r == nil || !r.New || len(r.After) > 0 {
		return false
	}
	n.Join(id)
	return true
}

// Anew implements Snapshot.Anew.
func (n *readRequests[K, P]) Anew(id K) {
	if n.loads.planned(id) {
		n.loads.setProgress(id, Progress{})
	}
	old := n.loads.request(id)
	n.Ask(id, "")
	if r := n.loads.request(id); r != nil && old != nil {
		r.Cause = old.Cause // without it, the reload would pass the reloadGate
	}
}

// Expect implements Snapshot.Expect.
func (n *readRequests[K, P]) Expect(id K) {
	if !n.loads.expected(id) {
		n.put(id.String(), &Request{Expected: true})
	}
}

// Expected implements Snapshot.Expected.
func (n *readRequests[K, P]) Expected() []K {
	var out []K
	for name, r := range n.at.Requests {
		if r.Expected {
			out = append(out, n.log.Named(name))
		}
	}
	return out
}

func (n *readRequests[K, P]) put(name string, r *Request) {
	if old := n.at.Requests[name]; old != nil && old.cancel != nil {
		old.cancel() // it begins anew
	}
	n.at.Requests[name] = r
}

// Moved implements Snapshot.Moved.
func (n *readRequests[K, P]) Moved(from, to K) {
	name := from.String()
	if n.announcer.isOn {
		n.at.Events.terms.rename(name, to.String())
	}
	if r := n.at.Requests[name]; r != nil {
		n.Ask(to, r.Where)
	} else if n.at.Active && name > n.at.Through && !n.at.Tables[name].Done {
		n.Ask(to, "")
	}
}

// Reread implements Snapshot.Reread.
func (n *readRequests[K, P]) Reread(id K, cause string) {
	if r := n.loads.request(id); r != nil && r.New && len(r.After) == 0 {
		n.Join(id)
		return
	}
	n.Anew(id)
	if r := n.loads.request(id); r != nil {
		r.Cause = cause
	}
}

// Reload implements Snapshot.Reload.
func (n *readRequests[K, P]) Reload(id K, cause string) {
	switch {
	case n.loads.expected(id):
	case n.announcer.Options.ReadsNew() || n.loads.Reading(id):
		n.inFlight.raiseEpoch(id)
		n.Reread(id, cause)
	default:
		n.stale.Unread(id, cause+", and "+cdc.KeyNewTables+" or "+cdc.KeySnapshotMode+" forbids a snapshot")
	}
}

// Replace implements Snapshot.Replace.
func (n *readRequests[K, P]) Replace(id K, cause string) {
	n.stale.Leftovers(id, cause)
	if n.announcer.isOn && n.announcer.Options.ReadsNew() {
		n.Reload(id, cause)
	}
}

// Emptied implements Snapshot.Emptied.
func (n *readRequests[K, P]) Emptied(id K, d Description, transaction string) bool {
	a := n.announcer
	if !a.Options.Shape.Stream || !a.Options.SkipTruncate || a.Options.ReadsPart(id.String()) {
		return false
	}
	if !a.describes(d.Handle, d.Shape) || n.loads.Reading(id) && !n.loads.isReadOnRequest(id) {
		return false
	}
	if n.loads.Reading(id) { // the sinks abandon that reload at the truncation, so it begins again
		terms := n.at.Events.terms[id.String()]
		n.rereadFor(id, n.loads.sinksOf(id), "")
		n.at.Events.terms.set(id.String(), terms)
	}
	n.announceTruncation(id, &d, transaction)
	return true
}

func (n *readRequests[K, P]) announceTruncation(id K, d *Description, transaction string) {
	reload := rand.Text()
	n.stale.clearStale(id.String())
	b := n.announcer.Batch()
	for _, e := range []connectors.TableEvent{
		{Kind: connectors.TableReloadBegun, Transaction: transaction}, {Kind: connectors.TableReloadEnded},
	} {
		e.Reload, e.Cause = reload, connectors.CauseTruncated
		b.Records = append(b.Records, n.reloads.event(d, e))
	}
}

// Limit implements Snapshot.Limit.
func (n *readRequests[K, P]) Limit(id K) (isNew bool) {
	terms, name := n.at.Events.terms, id.String()
	if !n.announcer.inPipeline || !n.loads.loadedBefore(id) || terms[name] == terms[name].Limit() {
		return false
	}
	terms.limit(name)
	return true
}

// stop takes tables off those that are read on demand.
func (n *readRequests[K, P]) stop(match func(table string) bool) {
	for name, r := range n.at.Requests {
		if match(name) {
			if r.cancel != nil {
				r.cancel()
			}
			delete(n.at.Requests, name)
			n.stale.reportStale()
			if r.Cause != "" {
				n.stale.markStale(name, Stale{Cause: r.Cause + ", and a signal stopped its snapshot", Unread: true})
			}
		}
	}
}

// dropRequest removes a request that its reader cannot serve.
func (n *readRequests[K, P]) dropRequest(id K) { delete(n.at.Requests, id.String()) }

func (n *readRequests[K, P]) setPaused(paused bool) { n.paused = paused }

func (n *readRequests[K, P]) reportRequests(out map[string]string) {
	if len(n.at.Requests) > 0 {
		out["snapshot_requested"] = strings.Join(slices.Sorted(maps.Keys(n.at.Requests)), ",")
		if n.paused {
			out["snapshot_paused"] = "true"
		}
	}
}

const (
	// repeatPause is the shortest delay of a repeated reload.
	repeatPause = time.Second
	// repeatShare limits the load: a table's repeated reloads take about one part in so many of the
	// time.
	repeatShare = 10
)

// repeat is a reload that waits for further changes of its table.
type repeat struct {
	cause string
	// since is the time of the first change.
	since time.Time
}

// Repeat implements Snapshot.Repeat.
func (n *readRequests[K, P]) Repeat(id K, cause string) {
	name := id.String()
	n.reloads.voidReload(name)
	r, waits := n.at.Events.repeats[name]
	if !waits {
		r.since = time.Now()
	}
	r.cause = graverCause(r.cause, cause)
	n.at.Events.repeats[name] = r
}

// startRepeats requests the repeated reloads whose pause is over, and those with a change from
// before urgent.
func (n *readRequests[K, P]) startRepeats(urgent time.Time) {
	for name, r := range n.at.Events.repeats {
		id, pause := n.log.Named(name), max(repeatPause, repeatShare*n.reloads.took[name])
		if n.loads.Reading(id) || r.since.After(urgent) && time.Since(r.since) < pause {
			continue
		}
		delete(n.at.Events.repeats, name)
		n.Replace(id, r.cause)
		if req := n.loads.request(id); req != nil {
			req.since = r.since
		}
	}
}
