package control

import (
	"cmp"
	"slices"
	"time"
)

const (
	// resendEvery repeats a message, because it can be lost, and a restarted task forgets a token.
	resendEvery = 2 * time.Second
	reloadsMax  = 500
)

// Message has all that the leader wants from a source now. It can be lost, repeated or delayed.
type Message struct {
	Source string
	// Connector is the name of the source's connector.
	Connector string
	// Reloads has the open orders from the lowest ID on. The source serves each ID once, so an order
	// must never be sent without the open ones below it.
	Reloads []Task
	// Token, unless 0, is sent after the reloads. With it, the sinks report their end.
	Token int64
	// CloseGap, unless empty, is a gap after which all copies have been treated.
	CloseGap string
}

// Outbox derives the messages for the sources from the states of the copies. A new leader starts
// with an empty one.
type Outbox struct {
	// IsStored reports whether the present state of a copy is durable.
	IsStored func(ID) bool
	// NewToken returns a token above all earlier ones, and above one that has passed.
	NewToken func(passed int64) int64

	sources map[string]sourceMail
}

// sourceMail describes the last message to a source.
type sourceMail struct {
	sent       time.Time
	lastReload uint64
	closed     string
	// gapToken is the first token after gap. When it has passed, the sinks list all their tables.
	gap      string
	gapToken int64
}

// Due returns the message that a source should get now, if there is one.
func (o *Outbox) Due(p *Pipeline, source string, now time.Time) (m Message, isDue bool) {
	m = Message{Source: source, Reloads: o.reloads(p, source)}
	var inGap []Stream
	var passed int64
	for _, s := range p.view.Streams {
		if s.Source != source {
			continue
		}
		m.Connector, passed = s.Connectors.Source, max(passed, s.Marker.Passed)
		if s.Gap.ID != "" {
			inGap = append(inGap, s)
		}
	}
	last := o.sources[source]
	next, needsToken := last, false
	for _, task := range m.Reloads {
		next.lastReload = max(next.lastReload, task.Order.ID)
		needsToken = needsToken || p.streamOf(task.ID).Running
	}
	if len(inGap) > 0 {
		if next.gap != inGap[0].Gap.ID {
			next.gap, next.gapToken = inGap[0].Gap.ID, o.NewToken(passed)
		}
		isBehind := func(s Stream) bool { return !Barrier{Token: next.gapToken}.Check([]Stream{s}, nil).Passed() }
		needsToken = needsToken || slices.ContainsFunc(inGap, func(s Stream) bool { return s.Running && isBehind(s) })
		// While the gap is open, the sinks save the stale rows that the log replaces.
		isOpen := func(id ID, c Copy) bool { return id.Source == source && (c.InGap() || c.Doubts.Unswept) }
		if !slices.ContainsFunc(inGap, isBehind) && len(p.Select(isOpen)) == 0 {
			m.CloseGap, next.closed = next.gap, next.gap
		}
	}
	if gap := p.view.OrphanedGaps[source]; gap != "" {
		m.CloseGap, next.closed = gap, gap
	}
	isEmpty := len(m.Reloads) == 0 && !needsToken && m.CloseGap == ""
	if isEmpty || next == last && now.Sub(last.sent) < resendEvery {
		return Message{}, false
	}
	if needsToken {
		m.Token = o.NewToken(passed)
	}
	if o.sources == nil {
		o.sources = map[string]sourceMail{}
	}
	next.sent = now
	o.sources[source] = next
	return m, true
}

// reloads returns the open reloads of a source, up to the first that is not stored yet. It leaves
// out those that another sink shows as served, if their own sink does not run.
func (o *Outbox) reloads(p *Pipeline, source string) []Task {
	var served uint64
	runs := false
	for _, s := range p.view.Streams {
		if s.Source == source {
			served, runs = max(served, s.Marker.Order), runs || s.Running
		}
	}
	if !runs { // a source that starts may have a gap, which withdraws the orders
		return nil
	}
	tasks := p.tasks(func(id ID, c Copy) bool {
		return id.Source == source && c.Order.Action == Reload && (c.Order.ID > served || p.streamOf(id).Running)
	})
	slices.SortStableFunc(tasks, func(a, b Task) int { return cmp.Compare(a.Order.ID, b.Order.ID) })
	// One order that the source has served is enough for a token. More could crowd out the new ones.
	firstNew, _ := slices.BinarySearchFunc(tasks, served+1, func(t Task, id uint64) int {
		return cmp.Compare(t.Order.ID, id)
	})
	tasks = tasks[max(0, firstNew-1):]
	tasks = tasks[:min(len(tasks), reloadsMax)]
	if at := slices.IndexFunc(tasks, func(t Task) bool { return !o.IsStored(t.ID) }); at >= 0 {
		return tasks[:at]
	}
	return tasks
}
