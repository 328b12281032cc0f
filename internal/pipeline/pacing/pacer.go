// Package pacing decides when a load may read its next chunk. It is pure: the caller passes the time
// and Kafka's offsets.
//
// Changes and loaded rows share one ordered topic, so a change waits for all loaded rows before it.
// The lead of a load is the bytes that it has read, and that a sink has not written yet. Two rules
// bound it for each sink:
//
//   - The lead is at most Limits.Time of the sink's work, at the sink's measured rate (window.go).
//     A sink that makes no progress is exempt while another sink does.
//   - The lead is at most Limits.Bytes.
package pacing

import (
	"slices"
	"time"
)

// Limits bound the lead of a load.
type Limits struct {
	// Time is the delay that a load may add to changes. With 0, only Bytes applies.
	Time  time.Duration
	Bytes int64
}

// Request asks to read a chunk.
type Request struct {
	// Bytes is the largest chunk that the reader wants.
	Bytes int64
	// HoldsLog exempts the request from Limits.Time: changes wait until this read ends.
	HoldsLog bool
}

// Wait is the reason why a load must wait.
type Wait struct {
	// Sink is the sink whose lead is used up.
	Sink string
	// Reader is the connector before which most of the lead waits: the sink, or a step. It is empty if
	// most of the lead has not reached Kafka. IsReading then means that the source is still reading it.
	Reader    string
	IsReading bool
	// Bytes is the lead, and IsFull means that it has reached Limits.Bytes.
	Bytes  int64
	IsFull bool
	// IsStalled means that the route makes no progress.
	IsStalled bool
}

// Ticket allows a reader to read a chunk.
type Ticket struct {
	// Bytes is the size that the chunk should have.
	Bytes int64
	// unused is the part of Bytes that still counts as reserved.
	unused int64
	// starts has the state of each lane at the time of the reservation.
	starts []start
}

// BatchID identifies a batch of loaded rows. IDs grow.
type BatchID uint64

// Pacer paces the loads of one source. It is not safe for concurrent use.
type Pacer struct {
	limits   Limits
	lanes    []*lane
	reserved int64
	last     BatchID
	causes   causes
}

// New returns a Pacer. stored is the result of Leads in an earlier task, or nil.
func New(limits Limits, routes []Route, stored map[string]Lead, now time.Time) *Pacer {
	p := &Pacer{limits: limits}
	for _, route := range routes {
		p.lanes = append(p.lanes, newLane(route, limits, stored[route.Sink()], now))
	}
	return p
}

// Reserve returns a ticket, or else the reason to ask again after the next Observe or Release.
func (p *Pacer) Reserve(now time.Time, r Request) (*Ticket, Wait) {
	size, blocking := p.admit(now, r)
	if blocking != nil {
		return nil, p.causes.add(now, blocking.wait(now, p.reserved))
	}
	p.causes.add(now, Wait{IsReading: true})
	return p.Grant(now, size), Wait{}
}

// Grant returns a ticket whatever the lead, for rows that have been read without one.
func (p *Pacer) Grant(now time.Time, size int64) *Ticket {
	t := &Ticket{Bytes: size, unused: size}
	for _, l := range p.lanes {
		t.starts = append(t.starts, l.window.start(now, l.bytes+p.reserved))
	}
	p.reserved += size
	return t
}

// admit returns the size of the next chunk, or the lane that has no room for it.
func (p *Pacer) admit(now time.Time, r Request) (size int64, blocking *lane) {
	size = r.Bytes
	for _, l := range p.lanes {
		room := p.limits.Bytes - l.bytes
		if !r.HoldsLog { // otherwise the reserved chunks may be waiting for this read
			room -= p.reserved
		}
		if room <= 0 {
			return 0, l
		}
		size = min(size, max(room, windowMin/chunksPerWindow))
		if l.bytes+p.reserved == 0 {
			l.window.expire(now)
		}
	}
	if r.HoldsLog {
		return size, nil
	}
	lanes := p.pacemakers(now)
	for _, l := range lanes {
		size = min(size, l.window.size()/chunksPerWindow)
	}
	for _, l := range lanes {
		if lead := l.bytes + p.reserved; lead > 0 && lead+size > l.window.size() {
			return 0, l
		}
	}
	return size, nil
}

// pacemakers returns the lanes that make progress. If none does, it returns all: a longer lead would
// serve no sink, and would delay the changes after the outage.
func (p *Pacer) pacemakers(now time.Time) []*lane {
	moving := slices.DeleteFunc(slices.Clone(p.lanes), func(l *lane) bool { return l.isStalled(now) })
	if len(moving) == 0 {
		return p.lanes
	}
	return moving
}

// Send counts a batch that the reader of a ticket passes to its task. It may exceed the ticket.
func (p *Pacer) Send(now time.Time, t *Ticket, bytes int64) BatchID {
	used := min(bytes, t.unused)
	t.unused -= used
	p.reserved -= used
	p.last++
	for i := 0; i < len(p.lanes) && bytes > 0; i++ {
		p.lanes[i].add(now, p.last, bytes, t.starts[i])
	}
	return p.last
}

// Commit notes that a batch is in Kafka.
func (p *Pacer) Commit(now time.Time, id BatchID) {
	for _, l := range p.lanes {
		l.commit(now, id)
	}
}

// Release frees the unused part of a ticket.
func (p *Pacer) Release(t *Ticket) {
	p.reserved -= t.unused
	t.unused = 0
}

// Look has Kafka's offsets. Read the readers' offsets first: the end of a step's output must include
// the results of all input that the step has passed. A missing entry is unknown.
type Look struct {
	// Began is a time before the first of these reads.
	Began   time.Time
	Offsets map[Hop]int64
	Ends    map[string]int64
}

// Observe follows the loaded rows along their routes.
func (p *Pacer) Observe(now time.Time, look Look) {
	for _, l := range p.lanes {
		l.observe(now, look)
	}
}

// Watched returns the hops whose offsets Observe needs now. It is empty if all sinks have all rows.
func (p *Pacer) Watched(now time.Time) (hops []Hop, areAllStalled bool) {
	areAllStalled = true
	for _, l := range p.lanes {
		if l.bytes == 0 {
			continue
		}
		areAllStalled = areAllStalled && l.isStalled(now)
		for _, hop := range l.route.Hops {
			if !slices.Contains(hops, hop) {
				hops = append(hops, hop)
			}
		}
	}
	return hops, areAllStalled
}

// Lead is the stored lead of one sink: Bytes of loaded rows lie before Offset in the source's topic.
type Lead struct {
	Bytes  int64 `json:"bytes"`
	Offset int64 `json:"offset"`
}

// Leads returns the large leads by sink. The next task must know them, or each restart would add
// Limits.Bytes to the topic of a sink that is down.
func (p *Pacer) Leads() map[string]Lead {
	leads := map[string]Lead{}
	for _, l := range p.lanes {
		if l.bytes > p.limits.Bytes/StoredSteps {
			leads[l.route.Sink()] = Lead{Bytes: l.bytes, Offset: l.end}
		}
	}
	return leads
}

// StoredSteps is the precision of stored leads, in parts of Limits.Bytes.
const StoredSteps = 16
