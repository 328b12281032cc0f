package pipe

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/kafka"
)

// batch is a run of input records with the function's outcomes.
type batch struct {
	in       []kafka.Fetched
	outcomes []Outcome // each is valid once its message is finished
	next     map[kafka.TopicPartition]int64
	size     int
	// sequence may be nil before open. isBackground lets the messages of other batches go first.
	sequence     *sequence
	isBackground bool

	jobs []job
	left atomic.Int64 // messages that are not finished
	done chan struct{}
}

// open prepares a batch for a pool.
func (b *batch) open() {
	b.done, b.jobs = make(chan struct{}), make([]job, len(b.in))
	b.left.Store(int64(len(b.in)))
	if b.sequence == nil {
		b.sequence = &sequence{}
	}
	b.sequence.unfinished.Add(int64(len(b.in)))
	if len(b.in) == 0 {
		close(b.done)
	}
}

func (b *batch) indexes() []int {
	all := make([]int, len(b.in))
	for i := range all {
		all[i] = i
	}
	return all
}

// finish sets the final outcome of a message.
func (b *batch) finish(index int, o *Outcome) {
	b.outcomes[index] = *o
	b.jobs[index].Item.isFinished.Store(true)
	b.sequence.unfinished.Add(-1)
	if b.left.Add(-1) == 0 {
		close(b.done)
	}
	b.sequence.notify()
}

// until is the batch up to its n-th record.
func (b *batch) until(n int) *batch {
	c := &batch{in: b.in[:n], outcomes: b.outcomes, next: map[kafka.TopicPartition]int64{}, size: kafka.Size(b.in[:n])}
	for _, m := range c.in {
		c.next[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m.Offset + 1
	}
	return c
}
