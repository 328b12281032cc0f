package lockstep

import (
	"context"
	"errors"
)

var (
	errNoReceivers = errors.New("all receivers have stopped")
	errAbandoned   = errors.New("the comparison of another copy has abandoned a shared read")
)

type receiver[T any] struct {
	each       func(T) error
	err        error
	hasStopped bool
}

// Stream is a Read whose items go to all members. An error of each ends only that member's read.
// each must not change the item.
func Stream[T any](ctx context.Context, m *Member, key string, read func(context.Context, func(T) error) error,
	each func(T) error,
) error {
	own := &receiver[T]{each: each, err: errAbandoned} // a panic must not look like the table's end
	err := Read(ctx, m, key, own, func(ctx context.Context, all []*receiver[T]) {
		err := read(ctx, func(item T) error { return deliver(all, item) })
		for _, r := range all {
			if !r.hasStopped {
				r.err = err
			}
		}
	})
	if err != nil {
		return err
	}
	return own.err
}

func deliver[T any](all []*receiver[T], item T) error {
	result := errNoReceivers
	for _, r := range all {
		if r.hasStopped {
			continue
		}
		if err := r.each(item); err != nil {
			r.err, r.hasStopped = err, true
		} else {
			result = nil
		}
	}
	return result
}
