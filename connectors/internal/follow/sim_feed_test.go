package follow

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit/steprun"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// This file has the simulation's target of events: real steps and the real selection below a small
// worker, and the leader's part in its question about missed events.

const (
	feedName = "feed"
	// guardedWhen takes an unknown old value for a change.
	guardedWhen = `op != "update" || !has(before.val) || "val" in changed`
)

// simFeed is a target of events for the orders.
type simFeed struct {
	simReader
	sim       *simulation
	step      simStep
	selection *steprun.Step
	// hasWhen means that the target has the condition valueChanged.
	hasWhen, takesLoads bool
	marker              control.Marker
	facts               control.TableFacts
	// failed is the transaction whose change has suspended the table, or 0.
	failed int64
	// differences is the leader's durable book.
	differences map[control.ID]control.Differences
	receiver    receiver
}

var feedID = control.ID{Source: "db", Target: feedName, Table: "shop." + simOrders}

func (s *simulation) newFeed() *simFeed {
	f := &simFeed{
		sim: s, hasWhen: s.IntN(3) == 0, takesLoads: s.IntN(2) == 0, differences: map[control.ID]control.Differences{},
		step: newSimStep(pick(s, []stepKind{noStep, noStep, filterStep, dropStep, maskStep, changedStep}), true),
	}
	keys := map[string]string{spec.SelectOrigins: tableevent.OriginLog}
	if f.takesLoads {
		keys[spec.SelectOrigins] += "," + tableevent.OriginLoad
	}
	if f.hasWhen {
		keys[spec.SelectWhen] = valueChanged
		if s.takesUnknownForChanged {
			keys[spec.SelectWhen] = guardedWhen
		}
	}
	f.selection, f.receiver = steprun.New(keys), newReceiver(f)
	s.must(f.step.Start(s.t.Context()))
	s.must(f.selection.Start(s.t.Context()))
	return f
}

func (f *simFeed) String() string {
	return fmt.Sprintf("%s (step %s, when %t, loads %t)", feedName, f.step.kind, f.hasWhen, f.takesLoads)
}

// consume takes the next message of the stream.
func (f *simFeed) consume() {
	m := f.queue[0]
	f.queue = f.queue[1:]
	switch {
	case m.marker.Passed != 0:
		f.marker = m.marker
	case m.table != simOrders:
	case m.event != nil:
		f.followEvent(m.event)
	default:
		f.deliver(m)
	}
}

func (f *simFeed) followEvent(e *connectors.TableEvent) {
	f.facts.State = control.TableStreaming
	switch {
	case e.Reload == "" || isForOthers(e.For, feedName):
	case e.Kind == connectors.TableReloadEnded:
		f.facts.Loads.First = true
	default:
		f.facts.State = control.TableReloading
	}
}

// deliver sends the events of a row. A failure suspends the table.
func (f *simFeed) deliver(m simMessage) {
	if f.failed != 0 {
		f.held = append(f.held, m)
		return
	}
	ctx := f.sim.t.Context()
	results, err := f.step.Apply(ctx, m.Message)
	for i := 0; i < len(results) && f.sim.sendsStaleDeletes; i++ {
		results[i].Headers = tableevent.Without(results[i].Headers, tableevent.StaleHeader)
	}
	var events []kafka.Message
	if err == nil {
		events, err = applyToAll(ctx, f.selection, results)
	}
	if err != nil {
		f.failed, f.held = transactionOf(m.Headers), append(f.held, m)
		f.receiver.noteWaiting(f.failed, err)
		return
	}
	for _, event := range events {
		f.receiver.take(event)
	}
}

// transactionOf returns 0 for a row that does not come from the log.
func transactionOf(headers []kafka.Header) int64 {
	text, _ := tableevent.Value(headers, tableevent.TransactionHeader)
	id, _ := strconv.ParseInt(string(text), 10, 64)
	return id
}

func (f *simFeed) stream() control.Stream {
	s := control.Stream{
		Source: "db", Target: feedName, Connectors: control.Connectors{Source: "db", Sink: feedName},
		Running: !f.isDown, Marker: f.marker, Tables: map[string]control.TableFacts{},
	}
	facts := f.facts
	if f.failed != 0 {
		facts.State = control.TableSuspended
	}
	if facts.State != control.Unlisted {
		s.Tables[feedID.Table] = facts
	}
	if !f.sim.hidesLostLog {
		s.Gap = f.sim.source.gapFor(feedName)
	}
	return s
}

// record keeps the differences of the copies without steps, while the feed asks.
func (f *simFeed) record(changes []control.Transition, missed control.Missed) {
	if !missed.IsOpen() {
		clear(f.differences)
		return
	}
	for _, change := range changes {
		if change.ID == feedID || change.ID.Table != feedID.Table {
			continue
		}
		if t, _ := f.sim.targetOf(change.ID); t.step.kind == noStep {
			f.differences[change.ID] = f.differences[change.ID].After(change, control.DifferencesBytesMax)
		}
	}
}

// withReplacement completes the request for the answer control.SendMissed.
func (f *simFeed) withReplacement(r connectors.ReloadRequest, missed control.Missed) connectors.ReloadRequest {
	rows := control.ReplacementFor(feedID, missed, f.differences)
	r.Wanted, r.Rows, r.Equal = steprun.Connector, rows.Rows, !rows.IsWhole
	if r.Rows != nil {
		r.Rows.For, r.Rows.Mark = r.For, guard.Mark{Wanted: r.Wanted}.String()
	}
	if rows.IsWhole {
		f.sim.seen["sent whole"] = true
		f.receiver.noteWhole()
	} else {
		f.sim.seen["sent differences"] = true
	}
	if f.sim.forgetsDifferences {
		r.Rows = nil
	}
	return r
}

// answerMissed answers the feed's question, if it has one.
func (s *simulation) answerMissed() {
	asks := func(_ control.ID, c control.Copy) bool { return c.Missed.IsOpen() && !c.Missed.IsSending }
	if len(s.copies(asks)) == 0 {
		return
	}
	answer := pick(s, []control.Request{control.SendMissed, control.SendMissed, control.AcceptMissed})
	s.locked(func() { s.feed.receiver.noteAnswer(answer) })
	s.request(answer, feedID)
}

// skipFailed discards the changes that suspend the feed's table, until it continues.
func (s *simulation) skipFailed() {
	s.locked(func() {
		for f := s.feed; f != nil && f.failed != 0; {
			s.note("user: skip transaction %d", f.failed)
			f.receiver.noteSkipped(f.failed)
			isFailed := func(m simMessage) bool { return transactionOf(m.Headers) == f.failed }
			held := slices.DeleteFunc(f.held, isFailed)
			f.failed, f.held = 0, nil
			for _, m := range held {
				f.deliver(m)
			}
		}
	})
}

// loseOldValues has the source log only the keys of old rows for a while. The simulation cannot
// suspend the table of a copy, so no copy may need old values.
func (s *simulation) loseOldValues() {
	if slices.ContainsFunc(s.targets, func(t *simTarget) bool { return t.step.kind == changedStep }) {
		return
	}
	s.locked(func() {
		s.note("some changes lack their old values")
		s.source.logsOnlyKeys = true
		for range 1 + s.IntN(12) {
			s.writeOnce()
		}
		s.source.logsOnlyKeys = false
	})
}
