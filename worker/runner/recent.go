package runner

import (
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/bottleneck"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// waitMeter divides an attempt's time among the stages of a pipeline. Live.mu guards it.
type waitMeter struct {
	total bottleneck.Waits
	// on is the present wait, which has lasted since the given time. It is empty if there is none.
	on    Wait
	since time.Time
}

// update ends the current wait, and starts the next one based on the open operations.
func (m *waitMeter) update(ops map[int]op, now time.Time) {
	elapsed := now.Sub(m.since)
	switch m.on {
	case WaitSource:
		m.total.Source += elapsed
	case WaitFunction, WaitPlugin:
		m.total.Step += elapsed
	case WaitBroker, WaitInput, WaitConnect:
		m.total.Kafka += elapsed
	case WaitPut, WaitFlush:
		m.total.Target += elapsed
	case WaitLimit:
		m.total.RateLimit += elapsed
	case WaitOpen, WaitClose, WaitConfirm:
	}
	m.on, m.since = leadingWait(ops), now
}

// leadingWait returns the innermost wait. Tasks talk to Kafka beside their other work, so Kafka counts
// only while nothing else goes on.
func leadingWait(ops map[int]op) (leading Wait) {
	newest, isWork := 0, false
	for id, o := range ops {
		on := o.on
		if o.countsAs != "" {
			on = o.countsAs
		}
		works := on != WaitBroker && on != WaitInput && on != WaitConfirm && on != WaitLimit
		if works && !isWork || works == isWork && id > newest {
			leading, newest, isWork = on, id, works
		}
	}
	return leading
}

// EnterAs is Enter for work that may stall at w, but whose time belongs to another stage.
func (l *Live) EnterAs(w, countsAs Wait) (leave func()) {
	return l.enter(op{on: w, countsAs: countsAs})
}

// waits returns the times so far, and whether a source waits for a log that has no more changes.
func (l *Live) waits(now time.Time) (total bottleneck.Waits, awaitsLog bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.meter.update(l.ops, now)
	return l.meter.total, l.meter.on == WaitSource && !l.backlog
}

// drainedAfter is how long a source must have had no change to count as caught up.
const drainedAfter = time.Second

// recentWork keeps the samples of a task's attempt. Progress.mu guards it.
type recentWork struct {
	history bottleneck.History
	// workedAt is the time of the last commit with records.
	workedAt time.Time
	// logBytes is the unread part of a source's log, or 0 if that is unknown.
	logBytes int64
	// readLagMS is api.RecentWork.ReadLagMS.
	readLagMS int64
	isSource  bool
	isBehind  bool
}

// LogBacklog marks the task as a source, and notes how many bytes of its log it has not read. 0 also
// means unknown.
func (p *Progress) LogBacklog(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent.logBytes, p.recent.isSource = bytes, true
}

// Read notes the time of the newest record that a source has just read, in Unix ms. 0 means none.
func (p *Progress) Read(newestMS int64) {
	if newestMS == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent.readLagMS = max(0, time.Now().UnixMilli()-newestMS)
}

// IsBehind reports whether the last report of a source has shown a backlog.
func (p *Progress) IsBehind() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.recent.isBehind
}

// report samples a task. m has its lag, without that of held tables.
func (r *recentWork) report(live *Live, m *clusterv1.Progress) *clusterv1.RecentWork {
	s := bottleneck.Sample{At: time.Now(), RecordsIn: m.RecordsIn, LagMS: max(0, m.LagMs)}
	var awaitsLog bool
	s.Waits, awaitsLog = live.waits(s.At)
	var queued, queuedMS int64
	for _, w := range m.WaitingTables {
		switch age := s.At.UnixMilli() - w.OldestUnixMs; {
		case w.OldestUnixMs == 0:
		case w.Slow:
			queued, queuedMS = queued+w.Changes, max(queuedMS, age)
		case w.Table == "": // the task's own figure includes the idle time before these changes
			s.LagMS = age
		}
	}
	switch {
	case queued > 0:
		s.Backlog, s.Unit, s.LagMS = queued, api.UnitQueued, queuedMS
		if !r.isSource {
			s.Backlog += max(0, m.LagRecords)
		}
	case !r.isSource:
		s.Backlog, s.Unit = max(0, m.LagRecords), api.UnitRecords
	case awaitsLog && s.At.Sub(r.workedAt) > drainedAfter:
		s.Unit, s.LagMS = api.UnitMS, 0
	case r.logBytes > 0:
		s.Backlog, s.Unit = r.logBytes, api.UnitLogBytes
	default:
		s.Backlog, s.Unit = s.LagMS, api.UnitMS
	}
	r.isBehind = s.Unit != api.UnitQueued && s.LagMS > drainedAfter.Milliseconds()
	w := r.history.Add(s)
	if w == nil {
		return nil
	}
	return &clusterv1.RecentWork{
		SpanMs: w.SpanMS, SourceMs: w.SourceMS, StepMs: w.StepMS, KafkaMs: w.KafkaMS, TargetMs: w.TargetMS,
		RateLimitMs: w.RateLimitMS, RecordsIn: w.RecordsIn, LagMs: w.LagMS, Backlog: w.Backlog,
		BacklogUnit: string(w.BacklogUnit), TrendMs: w.TrendMS, BacklogChange: w.BacklogChange,
		ReadLagMs: r.readLagMS, RecordsPerSecond: w.RecordsPerSecond,
	}
}
