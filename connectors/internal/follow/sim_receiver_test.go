package follow

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// This file judges the target of events. It compares the messages that arrive with the commits of
// the application, and takes nothing from the product's status.

// simEvent is a change of an order. op is as in Canal's format. A delete has only the key.
type simEvent struct {
	op  string
	row simRow
}

// commit is a transaction of the application, as the receiver must see it.
type commit struct {
	// event is zero if the receiver must get none.
	event simEvent
	key   int64
	// lacksOld means that the log has no old values, so the change may wait.
	lacksOld bool
	// isOptional means that a filter cannot know whether it has passed the row before.
	isOptional bool
}

type receiver struct {
	feed *simFeed
	// commits has the transactions that have not arrived. latest is the last one that has.
	commits map[int64]commit
	latest  int64
	// mirror has the result of all events.
	mirror map[int64]simRow
	// missed has the keys that lost logs have changed, until a wait succeeds. isUnanswered means
	// that nobody has answered since, and wantsRows that somebody has asked for rows.
	missed                  map[int64]bool
	isUnanswered, wantsRows bool
	// excused has the keys that may differ in the mirror, and mayStay those that may be extra rows.
	excused, mayStay map[int64]bool
}

func newReceiver(f *simFeed) receiver {
	r := receiver{
		feed: f, commits: map[int64]commit{}, mirror: map[int64]simRow{},
		missed: map[int64]bool{}, excused: map[int64]bool{}, mayStay: map[int64]bool{},
	}
	if !f.takesLoads {
		r.mirror = r.visibleRows(f.sim.source.simDatabase)
	}
	return r
}

func (r *receiver) visibleRows(d simDatabase) map[int64]simRow {
	rows := map[int64]simRow{}
	for key, row := range d.tables[simOrders] {
		if row = r.feed.step.kind.show(row); row[0] != 0 {
			rows[key] = row
		}
	}
	return rows
}

// noteCommit derives the event of a transaction from its true rows.
func (r *receiver) noteCommit(transaction, key int64, before, after simRow, lacksOld bool) {
	kind := r.feed.step.kind
	c := commit{key: key, lacksOld: lacksOld && before[0] != 0}
	was, is := kind.show(before), kind.show(after)
	isBlind := c.lacksOld && kind.isFilter()
	switch deletion := (simEvent{"DELETE", simRow{key}}); {
	case kind == dropStep && after[0] == 0:
		c.event = deletion
	case kind == dropStep && is[0] == 0: // only a plain filter tells that a row has left
		r.mayStay[key] = true
	case isBlind && after[0] != 0 && is[0] == 0 && !r.feed.takesLoads: // the delete might be no event
		r.mayStay[key] = true
	case is[0] == 0 && (was[0] != 0 || isBlind):
		c.event, c.isOptional = deletion, was[0] == 0
	case is[0] == 0:
	case was[0] == 0 && !isBlind:
		c.event = simEvent{"INSERT", is}
	case before[1] != after[1] || !r.feed.selectsValueChanges():
		c.event = simEvent{"UPDATE", is}
	}
	// The change makes the row right in the copies, so no repair names it for the receiver.
	if c.event.op == "" && r.missed[key] {
		r.excused[key] = true
	}
	r.commits[transaction] = c
}

func (f *simFeed) selectsValueChanges() bool { return f.hasWhen || f.step.kind == changedStep }

// take reads a message as a receiver of Canal's format does.
func (r *receiver) take(m kafka.Message) {
	s := r.feed.sim
	var body struct {
		Type string              `json:"type"`
		Data []map[string]string `json:"data"`
	}
	if err := json.Unmarshal(m.Value, &body); err != nil || len(body.Data) != 1 {
		s.fail("an event is invalid", "%s: %v", m.Value, err)
		return
	}
	event := simEvent{op: body.Type}
	for i, name := range simColumns {
		event.row[i], _ = strconv.ParseInt(body.Data[0][name], 10, 64) // 0 is NULL
	}
	key := event.row[0]
	r.mirror[key] = event.row
	if event.op == "DELETE" {
		event.row = simRow{key}
		delete(r.mirror, key)
	}

	transaction, isLoaded := transactionOf(m.Headers), tableevent.OriginOf(m.Headers) == tableevent.OriginLoad
	switch want := r.commits[transaction].event; {
	case transaction == 0 && (r.wantsRows || isLoaded && r.feed.takesLoads):
	case event != want:
		s.fail("an event is no change", "%v gets %s for %+v", r.feed, m.Value, r.commits[transaction])
	case transaction < r.latest:
		s.fail("an event is late", "%v gets transaction %d after %d", r.feed, transaction, r.latest)
	default:
		r.latest = transaction
		delete(r.commits, transaction)
	}
}

// noteWaiting allows a change to wait only for an old value that a condition needs.
func (r *receiver) noteWaiting(transaction int64, cause error) {
	s := r.feed.sim
	s.seen["suspended"] = true
	if !r.commits[transaction].lacksOld || !r.feed.selectsValueChanges() {
		s.fail("a change waits without need", "%v, transaction %d: %v", r.feed, transaction, cause)
	}
}

func (r *receiver) noteSkipped(transaction int64) {
	r.excused[r.commits[transaction].key] = true
	delete(r.commits, transaction)
}

// noteLostLog follows changes of the database that no log has.
func (r *receiver) noteLostLog(before, after simDatabase) {
	was, is := r.visibleRows(before), r.visibleRows(after)
	for _, key := range slices.Concat(before.keys(simOrders), after.keys(simOrders)) {
		if was[key] != is[key] {
			r.missed[key], r.isUnanswered = true, true
		}
		// An answer deletes only the rows that the source lacks, and none that a filter now drops.
		if was[key][0] != 0 && is[key][0] == 0 && after.tables[simOrders][key][0] != 0 {
			r.mayStay[key] = true
		}
	}
}

func (r *receiver) noteAnswer(answer control.Request) {
	r.isUnanswered = false
	if answer == control.SendMissed {
		r.wantsRows = true
	} else {
		maps.Copy(r.excused, r.missed)
	}
}

// noteWhole follows an answer with all rows of the table, which cannot tell the deleted ones.
func (r *receiver) noteWhole() { maps.Copy(r.mayStay, r.missed) }

// noteLacking follows the loss of an order in a copy. If a lost log deletes that order before the
// copy is repaired, no comparison can name it for the receiver.
func (s *simulation) noteLacking(t *simTarget, key int64) {
	if s.feed != nil && t.step.kind == noStep {
		s.feed.receiver.mayStay[key] = true
	}
}

// checkComplete runs after a successful wait.
func (r *receiver) checkComplete() {
	f, s := r.feed, r.feed.sim
	if r.isUnanswered {
		s.fail("a wait hides missed events", "%v", f)
	}
	for _, transaction := range slices.Sorted(maps.Keys(r.commits)) {
		if c := r.commits[transaction]; c.event.op != "" && !c.isOptional {
			s.fail("an event is lost", "%v lacks %v of transaction %d", f, c.event, transaction)
		}
	}
	r.checkMirror()
	clear(r.commits)
	clear(r.missed)
	r.wantsRows = false
}

// checkMirror compares the mirror with the source. An excuse ends when its row is equal again.
func (r *receiver) checkMirror() {
	f := r.feed
	want := r.visibleRows(f.sim.source.simDatabase)
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(r.mirror))) {
		has := r.mirror[key]
		if f.hasWhen && has[0] != 0 && want[key][0] != 0 {
			has[2] = want[key][2] // the condition leaves out the changes of this column
		}
		switch {
		case has == want[key]:
			delete(r.excused, key)
			delete(r.mayStay, key)
		case r.excused[key], r.mayStay[key] && want[key][0] == 0:
		default:
			f.sim.fail("a mirror differs", "%v has %v, want %v", f, has, want[key])
		}
	}
}
