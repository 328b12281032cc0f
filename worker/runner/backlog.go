package runner

import (
	"context"
	"sync"

	"github.com/millrace/millrace/internal/kafka"
)

// Backlog reports the lag of a running task: the records that it holds, and those that it has not fetched yet. A
// consumer learns the end of its input only when it fetches, so WatchLag measures the end while the task stands.
//
// All offsets are sums over the task's partitions. A Backlog is safe for concurrent use.
type Backlog struct {
	progress *Progress

	mu      sync.Mutex // guards: all below
	held    int64      // records that are fetched and not done
	next    int64      // the consumer's position
	watched int64      // next at the last call of stands
	end     int64      // the highest known end of the input; -1: unknown
}

// NewBacklog returns a Backlog that reports to p.
func NewBacklog(p *Progress) *Backlog { return &Backlog{progress: p, end: -1} }

// Holds reports the lag when the task has fetched up to the positions, and so many of those records are not done.
func (b *Backlog) Holds(positions map[kafka.TopicPartition]kafka.Position, held int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held = int64(held)
	b.moveTo(positions)
}

// WaitsSince notes the time of the oldest record that the task holds, in Unix ms. With 0, the lag's
// age is estimated from the newest record that is done.
func (b *Backlog) WaitsSince(ms int64) { b.progress.oldest.Store(max(ms, 0)) }

// Took reports the lag after the task has fetched n more records, up to the positions.
func (b *Backlog) Took(positions map[kafka.TopicPartition]kafka.Position, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held += int64(n)
	b.moveTo(positions)
}

// Did reports the lag after n of the records that the task held are done.
func (b *Backlog) Did(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held -= int64(n)
	b.report()
}

// Unfetched returns the number of records after a consumer's positions, or 0 if it is unknown. Unlike
// Lag, it includes the records that WatchLag has seen since the last fetch.
func (b *Backlog) Unfetched(positions map[kafka.TopicPartition]kafka.Position) int64 {
	lag := Lag(positions)
	if lag < 0 || len(positions) == 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	rest := b.end
	for _, p := range positions {
		rest -= p.Next
	}
	return max(lag, rest)
}

func (b *Backlog) moveTo(positions map[kafka.TopicPartition]kafka.Position) {
	b.next = 0
	for _, p := range positions {
		b.next += p.Next
	}
	if lag := Lag(positions); lag >= 0 {
		b.end = max(b.end, b.next+lag)
	}
	b.report()
}

func (b *Backlog) report() {
	if b.end >= 0 {
		b.progress.Lag(b.held + max(0, b.end-b.next))
	}
}

// stands reports whether the task holds records, and has fetched nothing since the last call.
func (b *Backlog) stands() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	moved := b.next != b.watched
	b.watched = b.next
	return b.held > 0 && !moved
}

// measureEnd asks Kafka for the end of the input, and reports the lag.
func (b *Backlog) measureEnd(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition) error {
	ctx, cancel := context.WithTimeout(ctx, measureWithin)
	defer cancel()
	ends, err := inputEnds(ctx, a, mine)
	if err != nil {
		return err
	}
	var end int64
	for _, tp := range mine {
		end += ends[tp]
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.end = max(b.end, end)
	b.report()
	return nil
}
