package source

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// A change waits behind the loaded rows that its reader has not written yet. So a load stays only a few
// seconds ahead of the stream's fastest reader. It never waits for a reader that makes no progress.
const (
	// leadTime is the work that the load may leave for the reader, and leadMin the least lead in offsets.
	leadTime = 4 * time.Second
	leadMin  = 4096
	// paceEvery spaces the looks at the offsets.
	paceEvery = 500 * time.Millisecond
	// paceWaitMax bounds one wait, so that task 0 does not take a waiting helper for dead.
	paceWaitMax = 5 * time.Second
	// A load that is queueLeadMax rows ahead of a slow step waits up to queueWaitMax after each batch.
	// A longer wait would delay the log, which comes through the same polls.
	queueLeadMax, queueWaitMax = 100_000, time.Second
)

// pacer compares the end of the stream topic with its readers' offsets.
type pacer struct {
	looked time.Time
	// moves has the first looks at each reader's latest offsets, oldest first.
	moves map[string][]sighting
}

type sighting struct {
	at     time.Time
	offset int64
}

// isAhead notes the readers' offsets, and reports whether all that make progress are far behind.
func (p *pacer) isAhead(now time.Time, end int64, offsets map[string]int64) (ahead bool) {
	if p.moves == nil {
		p.moves = map[string][]sighting{}
	}
	near := false
	for reader, offset := range offsets {
		moves := p.moves[reader]
		if len(moves) == 0 || moves[len(moves)-1].offset != offset {
			moves = append(moves, sighting{now, offset})
		}
		for len(moves) > 1 && now.Sub(moves[0].at) > leadTime {
			moves = moves[1:]
		}
		p.moves[reader] = moves
		if done := offset - moves[0].offset; end-offset <= max(leadMin, done) {
			near = true
		} else if done > 0 {
			ahead = true
		}
	}
	return ahead && !near
}

// hasLoadedRows reports whether a bundle has rows of a snapshot.
func (b *bundle) hasLoadedRows() bool {
	return slices.ContainsFunc(b.msgs, func(m kafka.Message) bool {
		return tableevent.Has(m.Headers, tableevent.SnapshotHeader)
	})
}

// pace waits while the load is too far ahead. It only costs speed if Kafka does not answer.
func (l *loop) pace(ctx context.Context) {
	if time.Since(l.pacer.looked) < paceEvery {
		return
	}
	defer l.Live.Enter(runner.WaitLimit)()
	ctx, cancel := context.WithTimeout(ctx, paceWaitMax)
	defer cancel()
	defer func() { l.pacer.looked = time.Now() }()
	tp := kafka.TopicPartition{Topic: l.Settings.Stream}
	for {
		ends, err := l.admin.ListOffsets(ctx, tp.Topic, kafka.Latest)
		if err != nil || ends[tp] <= leadMin {
			return
		}
		offsets := map[string]int64{}
		for _, reader := range l.Settings.Readers {
			if stored, err := l.admin.GroupOffsets(ctx, l.Kafka.Names.Group(reader, "")); err == nil && len(stored) > 0 {
				offsets[reader] = stored[tp]
			}
		}
		if !l.pacer.isAhead(time.Now(), ends[tp], offsets) || backoff.Sleep(ctx, paceEvery) != nil {
			return
		}
	}
}

// paceQueue slows a load whose rows queue for a step, so that Kafka need not hold the whole table.
func (l *loop) paceQueue(ctx context.Context, out chan<- *bundle) error {
	for began := time.Now(); l.parking.Backlog() > queueLeadMax && time.Since(began) < queueWaitMax; {
		if err := cmp.Or(l.retryParked(ctx, out), backoff.Sleep(ctx, pipe.AdvanceEvery)); err != nil {
			return err
		}
	}
	return nil
}
