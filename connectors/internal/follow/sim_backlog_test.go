package follow

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/pipeline/backlog"
)

// This file has the simulation's topic, outages of its readers, and edits. Package backlog decides
// which records they may delete.

const (
	simTopic = "stream"
	// simRetention is shorter than most outages.
	simRetention = 2 * time.Second
)

// simReader is a target's place in the topic.
type simReader struct {
	// queue has the messages behind the reader's offset.
	queue []simMessage
	// held has the messages of a suspended table, which the reader must read from the topic again.
	held   []simMessage
	isDown bool
}

func (r *simReader) canConsume() bool { return len(r.queue) > 0 && !r.isDown }

// deleteBefore removes records from the topic. The places of restores are only for the oracle.
func (r *simReader) deleteBefore(offset int64) {
	isDeleted := func(m simMessage) bool { return m.offset < offset && m.restored == nil }
	r.queue, r.held = slices.DeleteFunc(r.queue, isDeleted), slices.DeleteFunc(r.held, isDeleted)
}

// placeOf returns the facts that the leader would read from Kafka, and from a sink's notes.
func (s *simulation) placeOf(r *simReader) backlog.Reader {
	place := backlog.Reader{Topic: simTopic, Next: s.source.topic.End}
	if len(r.queue) > 0 {
		place.Next = r.queue[0].offset
	}
	if len(r.held) > 0 && !s.forgetsHolds {
		place.Hold(simOrders, r.held[0].offset)
	}
	return place
}

func (s *simulation) backlog() backlog.State {
	state := backlog.State{Topics: map[string]backlog.Range{simTopic: s.source.topic}}
	for _, r := range s.readers {
		state.Readers = append(state.Readers, s.placeOf(r))
	}
	return state
}

func (s *simulation) hasBacklog(r *simReader) bool {
	pending := s.backlog().Pending(s.placeOf(r))
	return pending.First < pending.End
}

func (s *simulation) deleteRecords(before int64) {
	s.source.topic.First = before
	for _, r := range s.readers {
		r.deleteBefore(before)
	}
}

// trim is the leader's chore of that name.
func (s *simulation) trim() {
	mark := backlog.Mark{At: time.Now(), Delivered: s.backlog().Delivered()[simTopic]}
	if s.trimsByAge {
		mark.Delivered = s.source.topic.End
	}
	var before int64
	s.marks, before = s.marks.Add(mark, simRetention)
	if before > s.source.topic.First {
		s.seen["trimmed"] = true
		s.deleteRecords(before)
	}
}

// routeOf describes a reader's way for an edit.
func (s *simulation) routeOf(r *simReader, hasSameRows bool) backlog.Route {
	isMirror := s.feed == nil || r != &s.feed.simReader
	return backlog.Route{IsMirror: isMirror, Rereads: true, HasSameRows: hasSameRows && !s.source.gap.LostLog}
}

// outage stops a target while the application writes. A user may edit the source meanwhile.
func (s *simulation) outage() {
	r := pick(s, s.readers)
	var before simDatabase
	s.locked(func() {
		s.note("an outage of reader %d begins", slices.Index(s.readers, r))
		r.isDown, before = true, s.source.clone()
	})
	s.addOrders()
	s.pass(time.Duration(s.IntN(16))*tick, true)
	pick(s, []func(){s.migrate, s.restartLeader, s.reloadTable, s.addOrders})()
	if s.IntN(3) > 0 {
		s.locked(func() { s.editSource(pick(s, s.backups), before) })
	}
	if s.IntN(2) == 0 && s.wait(2*simRetention) {
		s.locked(func() { s.fail("a wait passes during an outage", "") })
	}
	s.locked(func() {
		s.note("the outage ends")
		r.isDown = false
	})
}

// editSource points the pipeline at a restored server. The edit deletes the topic, unless a target
// needs its records. earlier is the database from before the outage.
func (s *simulation) editSource(backup, earlier simDatabase) {
	keepsTopic := slices.ContainsFunc(s.readers, func(r *simReader) bool {
		return s.hasBacklog(r) && s.routeOf(r, s.trustsNewSource).Need() != backlog.NoNeed
	})
	s.note("edit of the source; the topic stays: %t", keepsTopic)
	if keepsTopic {
		s.seen["edited in an outage"] = true
	} else {
		s.deleteRecords(s.source.topic.End)
	}
	var committed []simRow
	for _, key := range s.source.keys(simOrders) {
		if row := s.source.tables[simOrders][key]; row[1] != earlier.tables[simOrders][key][1] {
			committed = append(committed, row)
		}
	}
	s.restoreTo(backup, committed...)
}

// endRoute is the part of an edit that ends a copy's way from the same source.
func (s *simulation) endRoute(t *simTarget) {
	if s.routeOf(&t.simReader, true).Blocks() || s.IntN(2) == 0 {
		s.drain(t)
	}
	t.queue = nil
}
