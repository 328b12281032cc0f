package pipe

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// Inline runs the messages of a source or a sink through a function, without a topic between: versions, canary, shadow, scale and retries are a pipe's.
type Inline struct{ crew *crew }

// NewInline starts the function; nil options: there is none, and Inline is nil.
func NewInline(ctx context.Context, d runner.Deps, o *Options) (*Inline, error) {
	if o == nil {
		return nil, nil
	}
	c, err := newCrew(ctx, d, *o, nil)
	if err != nil {
		return nil, err
	}
	return &Inline{c}, nil
}

// Run follows what is deployed until ctx ends.
func (f *Inline) Run(ctx context.Context, g *errgroup.Group) {
	if f != nil {
		f.crew.run(ctx, g)
	}
}

// Close ends the function.
func (f *Inline) Close() {
	if f != nil {
		f.crew.close()
	}
}

// Cut returns how many of n messages should go through together, so that a sink writes what a slow function has done
// after about a second.
func (f *Inline) Cut(n int) int {
	if f == nil {
		return n
	}
	return min(n, f.crew.pool.portion())
}

// Apply returns one outcome for each message, in order. One batch goes through at a time, so the order of keys needs no more care.
func (f *Inline) Apply(ctx context.Context, in []kafka.Fetched) ([]Outcome, error) {
	if len(in) == 0 {
		return nil, nil
	}
	defer f.crew.Live.Enter(runner.WaitFunction)()
	b := &batch{in: in, outcomes: make([]Outcome, len(in)), size: kafka.Size(in)}
	f.crew.submit(b, 0)
	if err := f.crew.wait(ctx, b); err != nil {
		return nil, err
	}
	if f.crew.shadow.Load() != nil {
		b.in = slices.Clone(in) // the shadow looks later, when the caller has used the memory again
		for i := range b.in {
			b.in[i].Key, b.in[i].Value = slices.Clone(in[i].Key), slices.Clone(in[i].Value)
		}
		f.crew.show([]*batch{b})
	}
	return b.outcomes, nil
}
