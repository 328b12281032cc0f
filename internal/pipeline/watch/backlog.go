package watch

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

const (
	// fastestGrowth is the rate, in bytes a second, for which the next measurement is early enough.
	fastestGrowth = 200 << 20
	// longestMeasurePause applies while a target is behind, and calmMeasurePause while none seems
	// to be.
	longestMeasurePause, calmMeasurePause = 15 * time.Second, 5 * time.Minute
	calmLag                               = 2 * time.Second
	sampleBytes                           = 1 << 20
)

// sourceBrake makes the sources wait while Kafka cannot keep more of their changes.
type sourceBrake struct {
	watcher *watcher
	expiry  expiryGuard
	limit   backlogLimit
	// waiting has the sources that have got a wait, and not yet its end.
	waiting map[string]bool
}

func (b *sourceBrake) run(ctx context.Context, _ *supervisor.Supervisor, o status.Observation) {
	w, now := b.watcher, time.Now()
	cluster := w.service.cluster
	if o.Changing() {
		return
	}
	if err := b.expiry.check(ctx, cluster, o.Pipeline, now); err != nil {
		w.log.Debug("cannot check the retention of the topics", "err", err)
	}
	if err := b.limit.check(ctx, cluster, o, now); err != nil { // the last result stays
		w.log.Debug("cannot measure the undelivered records", "err", err)
	}
	warnings, waiting := b.expiry.problems(), map[string]bool{}
	for _, source := range o.With(api.RoleSource) {
		wait := cmp.Or(b.expiry.waitFor(o.Pipeline, source), b.limit.waits[source.Name])
		if wait.Code == string(connectors.CodeTopicExpires) && o.Runs(source) {
			warnings = nil // the source reports it
		}
		// A task that restarts forgets its wait, so each round repeats it.
		if wait.Message != "" || b.waiting[source.Name] {
			err := cluster.Signal(ctx, source.Name, live.SignalOf(backlog.WaitSignal, wait))
			waiting[source.Name] = wait.Message != "" || err != nil && o.Runs(source)
		}
	}
	b.waiting = waiting
	w.board.SetWarnings(live.ExpiryChore, warnings)
}

// backlogLimit compares the undelivered records of each target with the pipeline's max_backlog.
type backlogLimit struct {
	meters map[string]*backlog.Meter
	index  uint64
	last   time.Time
	pause  time.Duration
	// waits are by source connector.
	waits map[string]backlog.Wait
}

func (l *backlogLimit) check(ctx context.Context, c stored.Cluster, o status.Observation, now time.Time) error {
	pause := l.pause
	if len(l.waits) == 0 && isCalm(o) {
		pause = calmMeasurePause
	}
	if now.Sub(l.last) < pause && o.Index == l.index {
		return nil
	}
	l.last, l.index = now, o.Index
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	state, err := c.Backlog(ctx, o.Pipeline)
	if err != nil {
		return err
	}
	chains := o.Chains()
	pending := make([][]backlog.Reader, len(chains))
	for i, chain := range chains {
		pending[i] = slices.Concat(chain.Readers(state), queuesOn(o, chain))
	}
	if err := l.measure(ctx, c, state, slices.Concat(pending...)); err != nil {
		return err
	}
	limit, largest, waits := definition.MaxBacklog(o.Spec), int64(0), map[string]backlog.Wait{}
	for i, chain := range chains {
		var bytes, unread int64
		for _, r := range pending[i] {
			bytes += l.meters[r.Topic].Bytes(state.Pending(r).First)
			r.Held = nil
			unread += l.meters[r.Topic].Bytes(state.Pending(r).First)
		}
		largest = max(largest, bytes)
		source := chain.Source().Name
		if _, waited := l.waits[source]; backlog.IsFull(bytes, limit, waited) {
			wait := waitAtLimit(chain, bytes, limit)
			wait.AllowsLoads = o.RouteOf(chain).Rereads && !backlog.IsFull(unread, limit, waited)
			if earlier, isSet := waits[source]; !isSet || earlier.AllowsLoads {
				waits[source] = wait
			}
		}
	}
	l.waits = waits
	l.pause = time.Duration(min((limit-largest)/fastestGrowth, int64(longestMeasurePause/time.Second))) * time.Second
	return nil
}

// measure samples the records that some readers need, where no earlier sample covers them.
func (l *backlogLimit) measure(ctx context.Context, c stored.Cluster, state backlog.State, all []backlog.Reader) error {
	needed, meters := map[string]backlog.Range{}, map[string]*backlog.Meter{}
	for _, r := range all {
		if earlier, isSet := needed[r.Topic]; !isSet || state.Pending(r).First < earlier.First {
			needed[r.Topic] = state.Pending(r)
		}
		meters[r.Topic] = cmp.Or(l.meters[r.Topic], &backlog.Meter{})
	}
	l.meters = meters
	for _, topic := range slices.Sorted(maps.Keys(needed)) {
		for _, part := range meters[topic].Unmeasured(needed[topic]) {
			offsets, bytes := part.End-part.First, int64(0)
			err := stored.ReadRecords(ctx, c, topic, part, func(m *kafka.Fetched) bool {
				bytes += int64(len(m.Key) + len(m.Value))
				for _, h := range m.Headers {
					bytes += int64(len(h.Key) + len(h.Value))
				}
				if bytes >= sampleBytes {
					offsets = m.Offset + 1 - part.First
				}
				return bytes < sampleBytes
			})
			if err != nil {
				return err
			}
			meters[topic].Add(part, offsets, bytes)
		}
	}
	return nil
}

// queuesOn returns readers that need all changes which wait for a failed or slow step of a chain.
// The step's task trims their topic.
func queuesOn(o status.Observation, chain stored.Chain) (readers []backlog.Reader) {
	source, sink := chain.Source(), chain.Sink()
	if !o.Stream(source, sink).Parked && len(o.QueuesBetween(source.Part, sink.Part).Tables) == 0 {
		return nil
	}
	for _, m := range chain[:len(chain)-1] {
		readers = append(readers, backlog.Reader{Name: m.Name, Topic: parked.Topic(m.Topic())})
	}
	return readers
}

// isCalm reports whether no backlog seems to grow, so that a measurement is not worth its requests.
func isCalm(o status.Observation) bool {
	if !slices.ContainsFunc(o.With(api.RoleSource), o.Runs) {
		return true
	}
	for _, m := range o.Members {
		if !o.Runs(m) || len(o.Reports[m.Name].Problems) > 0 {
			return false
		}
	}
	return !slices.ContainsFunc(o.Streams(), func(s control.Stream) bool {
		for _, t := range s.Tables {
			if t.State != control.TableStreaming || t.Queued {
				return true
			}
		}
		return s.Lag > calmLag
	})
}

func waitAtLimit(chain stored.Chain, bytes, limit int64) backlog.Wait {
	return backlog.Wait{
		Code: string(connectors.CodeBacklogFull),
		Message: fmt.Sprintf("The source waits, because Kafka keeps about %s of records for the target %q, and "+
			"max_backlog is %s", humanize.Bytes(uint64(bytes)), chain.Sink().Part, humanize.Bytes(uint64(limit))),
		Fix: "Solve the target's problems, and resume its paused tables: the source then continues by itself. " +
			"Or raise max_backlog.",
	}
}
