package runner

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/bottleneck"
	"github.com/millrace/millrace/internal/pipeline/spread"
	"github.com/millrace/millrace/internal/telemetry/delay"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Progress counts what a task does. Safe for concurrent use.
type Progress struct {
	in, out, bytes, dropped atomic.Uint64
	lag, lagAt              atomic.Int64 // and when it was told, Unix ms
	waits                   atomic.Int64 // since when there is input, Unix ms; 0: there is none
	idleUntil               atomic.Int64 // when input last arrived at a task without lag, Unix ms
	newest                  atomic.Int64 // time of the newest record done, Unix ms
	oldest                  atomic.Int64 // time of the oldest record in hand, Unix ms; 0: unknown
	quiet                   atomic.Bool  // the source has nothing to give
	commit                  atomic.Int64
	protocol                atomic.Int32
	offsets                 atomic.Bool  // the source has stored some
	held, heldSince         atomic.Int64 // records of suspended partitions, and the time of the oldest in Unix ms
	Counters
	// Usage meters the function of a transform.
	Usage Usage
	// Side meters its shadows and canaries.
	Side SideUsage
	// Load is the present work of the steps.
	Load StepLoad
	// Delay meters the age of changes at the task's stages.
	Delay delay.Meter
	// Stopped counts the changes of a sink's suspended tables.
	Stopped atomic.Int64
	// Deliveries are the recent deliveries to a target of events.
	Deliveries DeliveryLog
	// Deployed is the function that the connector's config names.
	Deployed Deployed
	// ends outlasts the attempts, because Kafka can lose the ledger's last entries too.
	ends kafka.EndMemory

	mu     sync.Mutex // guards: the rest
	live   *Live      // the attempt that runs, with what tells whether it stalls
	stall  time.Duration
	gate   *Gate
	hide   func(string) string // takes secrets out of text
	detail map[string]string
	// Messages share streams, gap and missedDeletes, so they are replaced and never modified.
	streams       *clusterv1.StreamProgress
	gap           *clusterv1.Gap
	missedDeletes map[string]int64
	// loadWait is the last reason why a load had to wait, at loadWaitAt.
	loadWait   *clusterv1.LoadWait
	loadWaitAt time.Time
	recent     recentWork
	// measure measures the lag or a source's details without an attempt. An attempt sets it.
	measure func(context.Context) error
	// notices are what the connector warned of when it opened.
	notices []string
	// discards are the results of users' skips.
	discards parked.Discards
	// savedRows is a guard.Report as JSON, or empty.
	savedRows string
	spread    spread.Report
	// findings are the current findings of each check of the connector.
	findings map[string][]connectors.Finding
	advisor  health.Advisor
	// sources has the source connector of each table.
	sources map[string]string
	marked  map[string]*clusterv1.TableNames
	rateAt  time.Time
	rateN   uint64
	rate    float64
	// schemas are the latest changes of captured tables' columns.
	schemas []*clusterv1.SchemaChange
	// topics used since the list was reset, which since names.
	topics map[string]struct{}
	since  uint64
	// input has how many partitions the input's topics had when the task first looked here; nil: it has not.
	input map[string]int32
}

// NewProgress returns a Progress that knows no lag yet.
func NewProgress() *Progress {
	p := &Progress{rateAt: time.Now(), topics: map[string]struct{}{}, hide: func(s string) string { return s }}
	p.lag.Store(-1)
	return p
}

// Hide has all text of the progress go through f, which takes secrets out of it.
func (p *Progress) Hide(f func(string) string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hide = f
}

// follow makes l the attempt that is reported on.
func (p *Progress) follow(l *Live, stall time.Duration, g *Gate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.live, p.stall, p.gate, p.recent = l, stall, g, recentWork{}
}

// In counts records read.
func (p *Progress) In(n int) { p.in.Add(uint64(n)) }

// Dropped counts records left out because the config says so.
func (p *Progress) Dropped(n int) { p.dropped.Add(uint64(n)) }

// Committed counts what has become durable.
func (p *Progress) Committed(records, bytes int) {
	p.out.Add(uint64(records))
	p.bytes.Add(uint64(bytes))
	p.commit.Store(time.Now().UnixMilli())
	p.committed(records)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.live != nil {
		p.live.moved()
	}
	if records > 0 {
		p.recent.workedAt = time.Now()
	}
}

// Used notes the topics that were read or written.
func (p *Progress) Used(topics ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range topics {
		p.topics[t] = struct{}{}
	}
}

// looked notes the input's topics, the first time, and which of them are gone later.
func (p *Progress) looked(topics []string, sizes map[string]int32) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.input != nil {
		for t, n := range p.input { // a topic that was deleted comes anew
			p.input[t] = min(n, sizes[t])
		}
		return
	}
	p.input = map[string]int32{}
	for _, t := range topics {
		p.input[t] = sizes[t]
	}
}

// later reports whether a partition of the input came after the task had first looked.
func (p *Progress) later(tp kafka.TopicPartition) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.input != nil && tp.Partition >= p.input[tp.Topic]
}

// TopicsSince begins the list of used topics anew when its reset is another than the last one.
func (p *Progress) TopicsSince(reset uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.since != reset {
		p.since = reset
		clear(p.topics)
	}
}

// Protocol notes the transaction protocol of the task's producer; 0: none.
func (p *Progress) Protocol(n int) { p.protocol.Store(int32(n)) }

// NoteOffsets notes that the source has stored offsets.
func (p *Progress) NoteOffsets() { p.offsets.Store(true) }

// HasOffsets reports whether it has, here or on another worker.
func (p *Progress) HasOffsets() bool { return p.offsets.Load() }

// Newest notes the time of the newest record done, in ms since the Unix epoch.
func (p *Progress) Newest(ms int64) {
	if ms > p.newest.Load() {
		p.newest.Store(ms)
	}
}

// Quiet notes whether a source has nothing to give: its newest record may be old then, and the task is not behind.
func (p *Progress) Quiet(q bool) { p.quiet.Store(q) }

// Lag notes how many records of input are still to do. Below 0 it is not known, and stays what it was.
func (p *Progress) Lag(n int64) {
	if n < 0 {
		return
	}
	now := time.Now().UnixMilli()
	if p.lag.Swap(n) == 0 && n > 0 {
		p.idleUntil.Store(now)
	}
	p.lagAt.Store(now)
	if n == 0 {
		p.waits.Store(0)
	} else {
		p.waits.CompareAndSwap(0, now)
	}
}

// Suspended adds the records of suspended partitions to the lag. sinceMS is the time of the oldest.
func (p *Progress) Suspended(records, sinceMS int64) {
	p.heldSince.Store(sinceMS)
	p.held.Store(records)
}

// loadWaitAge is how long the progress shows a wait. A waiting load repeats it each second.
const loadWaitAge = 2 * time.Second

// LoadWaits notes why a source's load has to wait now. The caller must not modify w afterwards.
func (p *Progress) LoadWaits(w *clusterv1.LoadWait) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.loadWait, p.loadWaitAt = w, time.Now()
}

// LastCommit is when the task last committed, and before its first commit here since when it has had input: one whose target is down from the start is behind, too.
// In ms since the Unix epoch; 0: neither.
func (p *Progress) LastCommit() int64 { return cmp.Or(p.commit.Load(), p.waits.Load()) }

// Report replaces what the task says of itself.
func (p *Progress) Report(detail map[string]string) {
	d := maps.Clone(detail)
	p.mu.Lock()
	for k, v := range d {
		d[k] = p.hide(v)
	}
	p.detail = d
	p.mu.Unlock()
}

const (
	schemasMax     = 10  // changes that wait to be told
	schemaTextMost = 500 // characters of one
)

// SchemaChanged notes that a captured table has other columns now.
func (p *Progress) SchemaChanged(table, change string) {
	text := []rune(p.hide(change))
	if len(text) > schemaTextMost {
		text = append(text[:schemaTextMost], '…')
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	at := time.Now().UnixMilli()
	if n := len(p.schemas); n > 0 {
		at = max(at, p.schemas[n-1].AtUnixMs+1) // the leader tells new ones by their time
	}
	p.schemas = append(p.schemas, &clusterv1.SchemaChange{AtUnixMs: at, Table: table, Change: string(text)})
	if len(p.schemas) > schemasMax {
		p.schemas = slices.Delete(p.schemas, 0, len(p.schemas)-schemasMax)
	}
}

// Message is the progress as it goes to the leader.
func (p *Progress) Message() *clusterv1.Progress {
	m := &clusterv1.Progress{
		RecordsIn: p.in.Load(), RecordsOut: p.out.Load(), BytesOut: p.bytes.Load(), RecordsDropped: p.dropped.Load(),
		LagRecords: p.lag.Load(), LagMs: -1, LastCommitUnixMs: p.commit.Load(), TransactionProtocol: p.protocol.Load(),
		Function: p.Usage.Message(), FunctionState: p.Deployed.Message(),
		HasOffsets: p.offsets.Load(), RecordErrors: p.failed.Load(), DeadLetters: p.dead.Load(),
	}
	p.Load.addTo(m)
	p.Side.addTo(m.Function)
	// After an idle time, the newest record done is much older than the input that waits.
	n := max(p.newest.Load(), p.idleUntil.Load())
	if n == 0 && m.LastCommitUnixMs == 0 {
		n = p.waits.Load()
	}
	if n = cmp.Or(p.oldest.Load(), n); n > 0 {
		m.LagMs = max(0, time.Now().UnixMilli()-n)
		if m.LagRecords == 0 {
			m.LagMs = 0
		}
	}
	if p.quiet.Load() { // a source can't count what it has not read; that there is nothing it can tell
		m.LagRecords, m.LagMs = 0, 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if since := time.Since(p.rateAt); since >= time.Second {
		p.rate = float64(m.RecordsOut-p.rateN) / since.Seconds()
		p.rateAt, p.rateN = time.Now(), m.RecordsOut
	}
	m.RecordsPerSecond = p.rate
	m.Findings, m.MarkedTables = p.shownFindings(), maps.Clone(p.marked)
	m.Notices = slices.Clone(p.notices)
	m.Detail, m.SchemaChanges = p.details(m.Findings), slices.Clone(p.schemas)
	if f := m.FunctionState; f != nil {
		f.Error = p.hide(f.Error)
		if f.Shadow != nil {
			f.Shadow.Error = p.hide(f.Shadow.Error)
		}
		if f.Canary != nil {
			f.Canary.Error = p.hide(f.Canary.Error)
		}
	}
	if p.live != nil {
		m.Retrying = p.hide(p.live.retries())
		m.RetryingMentions = health.MentionsMessage(p.live.retryMentions().Map(p.hide).Within(m.Retrying))
		m.Stall = p.live.stall(p.stall, p.gate.Paused(), m.LagRecords)
	}
	if p.live != nil && !p.gate.Paused() {
		m.RecentWork = p.recent.report(p.live, m)
	} else {
		p.recent.history, p.recent.isBehind = bottleneck.History{}, false
	}
	if m.Stall != nil {
		m.Stall.LastRecordUnixMs = p.newest.Load()
	}
	if held := p.held.Load(); held > 0 { // after the stall: the task does not wait for these records
		m.LagRecords, m.LagMs = max(0, m.LagRecords)+held, max(m.LagMs, time.Now().UnixMilli()-p.heldSince.Load())
	}
	m.Streams, m.Gap, m.MissedDeletes = p.streams, p.gap, p.missedDeletes
	if time.Since(p.loadWaitAt) < loadWaitAge {
		m.LoadWait = p.loadWait
	}
	m.Topics, m.TopicsSince = slices.Sorted(maps.Keys(p.topics)), p.since
	return m
}

// Discarded reports changes that the task has dropped at a user's request. last names their row or
// transaction.
func (p *Progress) Discarded(table, last string, changes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Deliveries.skip(table, p.hide(last), time.Now())
	p.discards.Add(table, p.hide(last), changes, time.Now())
}
