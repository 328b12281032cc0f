package snapshot

import (
	"cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// A narrow reload is one that only some sinks need. The others skip its rows, and take its
// events as descriptions. So it must never stand in for a read that they need: Ask always requests
// a table for all sinks, and only askFor narrows a request. The methods here need table events.

const causeRequested = "has a requested reload"

// isRequested reports whether a read with a cause serves a sink, and not a lack in the log.
func isRequested(cause string) bool { return cause == causeRequested || cause == causeUnequal }

// askFor begins a new reload of a table for the sinks of a request, and for those of a reload that it
// replaces. cause is that of the Request, and may be empty.
func (n *readRequests[K, P]) askFor(id K, request connectors.ReloadRequest, cause string) {
	name, e := id.String(), n.at.Events
	terms := e.terms[name].With(request)
	if r := n.at.Requests[name]; n.loads.planned(id) || r != nil && r.Where == "" {
		terms.Asked = cdc.JoinSinks(request.For, cmp.Or(terms.Asked, n.loads.sinksOf(id)))
	} else {
		terms.Asked = request.For
	}
	if e.hasLostLog() {
		terms = terms.Limit()
	}
	n.rereadFor(id, request.For, cause)
	e.terms.set(name, terms)
}

// rereadFor is askFor without the terms.
func (n *readRequests[K, P]) rereadFor(id K, sinks, cause string) {
	name, a := id.String(), n.announcer
	if n.loads.expected(id) { // it is read for all sinks as soon as it can be
		return
	}
	// A table without a key withholds its changes until its read. An unknown one needs its first load.
	if e := a.told.byName[name]; e == nil || e.Keyless || e.Unread || n.loads.planned(id) || a.Options.ReadsPart(name) {
		sinks = ""
	}
	if r := n.loads.request(id); r != nil && r.Where != keysOnly {
		if sinks = cdc.JoinSinks(sinks, r.For); r.Cause != "" {
			cause = r.Cause
		}
		if n.loads.planned(id) { // Ask keeps the request then
			r.Progress, r.Where = Progress{}, ""
		}
	}
	if reload, others := n.reloads.reloadOf(name); reload != "" {
		sinks = cdc.JoinSinks(sinks, others)
	}
	n.reloads.forgetReload(id)
	n.inFlight.raiseEpoch(id)
	if n.Reread(id, cause); n.loads.request(id) != nil {
		n.loads.request(id).For = sinks
	}
}

// widenUnkeyed makes the read of a table without a usable key one for all sinks. Such a read
// replaces changes that the stream leaves out, or that the log lacks.
func (n *readRequests[K, P]) widenUnkeyed(id K) {
	if n.loads.sinksOf(id) != "" {
		n.loads.request(id).For = ""
		n.reloads.voidReload(id.String())
	}
}
