package pacing

import (
	"slices"
	"time"
)

const (
	// shortestStall is the shortest time without progress after which a reader counts as stalled.
	shortestStall = 10 * time.Second
	// gatherStall is the same for a sink that commits only whole files, by default every five minutes.
	gatherStall = 15 * time.Minute
	// marksMax bounds the marks of a lane (I8).
	marksMax = 256
)

// stage is the progress of a mark.
type stage int

const (
	// sent: the task has not committed the rows.
	sent stage = iota
	// committed: the rows are in the source's topic, at an unknown offset.
	committed
	// placed: the rows lie before the mark's offset, in the topic of its hop.
	placed
)

// mark stands for loaded rows on their way to a sink.
type mark struct {
	id     BatchID
	bytes  int64
	start  start
	stage  stage
	hop    int
	offset int64
	// committedAt is the time at which the mark entered the stage committed.
	committedAt time.Time
}

// lane follows the loaded rows of one route.
type lane struct {
	route  Route
	limits Limits
	window window
	// marks are in the order of their batches, and bytes is their sum.
	marks []mark
	bytes int64
	// end is the last known end of the source's topic.
	end int64
	// offsets has the last known offset of each hop.
	offsets []int64
	// movedAt is the last time at which the oldest rows arrived at a reader, or that reader advanced.
	movedAt time.Time
}

func newLane(route Route, limits Limits, stored Lead, now time.Time) *lane {
	l := &lane{
		route: route, limits: limits, window: newWindow(limits, route.Floor, now),
		offsets: make([]int64, len(route.Hops)), movedAt: now, end: stored.Offset, bytes: max(stored.Bytes, 0),
	}
	if l.bytes > 0 { // without a start, these rows give no sample of the rate
		l.marks = []mark{{bytes: l.bytes, stage: placed, offset: stored.Offset}}
	}
	return l
}

func (l *lane) add(now time.Time, id BatchID, bytes int64, s start) {
	l.marks = append(l.marks, mark{id: id, bytes: bytes, start: l.window.send(now, s, l.bytes)})
	l.bytes += bytes
}

func (l *lane) commit(now time.Time, id BatchID) {
	at := slices.IndexFunc(l.marks, func(m mark) bool { return m.id == id })
	if at < 0 {
		return
	}
	l.marks[at].stage, l.marks[at].committedAt = committed, now
	if at == 0 {
		l.movedAt = now
	}
}

func (l *lane) observe(now time.Time, look Look) {
	for i, hop := range l.route.Hops {
		offset, known := look.Offsets[hop]
		if !known || offset == l.offsets[i] {
			continue
		}
		l.offsets[i] = offset
		if len(l.marks) > 0 && l.marks[0].hop == i {
			l.movedAt = now
		}
	}
	l.end = max(l.end, look.Ends[l.route.Hops[0].Topic])
	var delivered int64
	var newest start
	kept := l.marks[:0]
	for _, m := range l.marks {
		if l.advance(&m, look) {
			delivered, newest = delivered+m.bytes, m.start
		} else {
			kept = append(kept, m)
		}
	}
	l.marks = kept
	if delivered > 0 {
		l.bytes -= delivered
		l.movedAt = now
		l.window.deliver(now, delivered, newest)
	}
	for len(l.marks) > marksMax && l.mergeSmallest() {
	}
}

// advance moves a mark as far as a look allows, and reports whether the sink has passed it.
func (l *lane) advance(m *mark, look Look) bool {
	hops := l.route.Hops
	if end, known := look.Ends[hops[0].Topic]; known && m.stage == committed && !m.committedAt.After(look.Began) {
		m.stage, m.offset = placed, end
	}
	for m.stage == placed {
		offset, known := look.Offsets[hops[m.hop]]
		if end, hasEnd := look.Ends[hops[m.hop].Topic]; hasEnd { // Kafka may have lost records, or the whole topic
			m.offset = min(m.offset, end)
		}
		if !known || offset < m.offset {
			return false
		}
		if m.hop == len(hops)-1 {
			return true
		}
		end, known := look.Ends[hops[m.hop+1].Topic]
		if !known {
			return false
		}
		m.hop, m.offset = m.hop+1, end
	}
	return false
}

// mergeSmallest adds a mark to the next one at the same hop. It reports whether it found such a pair.
func (l *lane) mergeSmallest() bool {
	best := -1
	sum := func(i int) int64 { return l.marks[i].bytes + l.marks[i+1].bytes }
	for i := range len(l.marks) - 1 {
		a, b := &l.marks[i], &l.marks[i+1]
		canMerge := a.stage == placed && b.stage == placed && a.hop == b.hop
		if canMerge && (best < 0 || sum(i) < sum(best)) {
			best = i
		}
	}
	if best < 0 {
		return false
	}
	l.marks[best+1].bytes, l.marks[best+1].offset = sum(best), max(l.marks[best].offset, l.marks[best+1].offset)
	l.marks = slices.Delete(l.marks, best, best+1)
	return true
}

// isStalled reports whether a reader has loaded rows before it, and has not advanced for long.
func (l *lane) isStalled(now time.Time) bool {
	patience := max(shortestStall, 3*l.window.leadTime())
	if l.route.Floor >= l.limits.Bytes {
		patience = gatherStall
	}
	return len(l.marks) > 0 && l.marks[0].stage != sent && now.Sub(l.movedAt) > patience
}

// wait describes the lead. reserved is the part of it that the source is reading.
func (l *lane) wait(now time.Time, reserved int64) Wait {
	w := Wait{Sink: l.route.Sink(), Bytes: l.bytes, IsStalled: l.isStalled(now)}
	w.IsFull = l.bytes+reserved >= l.limits.Bytes
	var uncommitted int64
	before := make([]int64, len(l.route.Hops))
	for _, m := range l.marks {
		if m.stage == sent {
			uncommitted += m.bytes
		} else {
			before[m.hop] += m.bytes
		}
	}
	switch most := slices.Max(before); {
	case w.IsStalled:
		w.Reader = l.route.Hops[l.marks[0].hop].Reader
	case most >= max(reserved, uncommitted):
		w.Reader = l.route.Hops[slices.Index(before, most)].Reader
	default:
		w.IsReading = reserved > uncommitted
	}
	return w
}
