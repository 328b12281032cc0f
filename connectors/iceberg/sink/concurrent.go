package sink

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors/iceberg/lake"
)

const (
	// A catalog needs requests for each table. requestsAtOnce limits concurrent catalog requests.
	// writersAtOnce limits concurrent table writes, which also need much memory and processor time.
	requestsAtOnce = 16
	writersAtOnce  = 4
	// smallCommitBytes is the size of the changes up to which a commit mostly waits.
	smallCommitBytes = 1 << 20
)

// commitAll commits tables concurrently. Small and large commits have separate limits, so that one
// table's load does not slow down all other tables.
func commitAll(ctx context.Context, due []*target) error {
	var small, large []*target
	for _, tgt := range due {
		if tgt.Held()+tgt.queue.bytes > smallCommitBytes {
			large = append(large, tgt)
		} else {
			small = append(small, tgt)
		}
	}
	commit := func(tgt *target) error { return tgt.commit(ctx) }
	var largeErr error
	var running sync.WaitGroup
	running.Go(func() { largeErr = each(large, writersAtOnce, commit) })
	smallErr := each(small, requestsAtOnce, commit)
	running.Wait()
	return gravest(smallErr, largeErr)
}

// each calls f for all tables, so many at a time, and returns the gravest error.
func each(tables []*target, atOnce int, f func(*target) error) error {
	errs := make([]error, len(tables))
	var g errgroup.Group
	g.SetLimit(atOnce)
	for i, tgt := range tables {
		g.Go(func() error {
			errs[i] = f(tgt)
			return nil
		})
	}
	_ = g.Wait() // errs has the errors
	return gravest(errs...)
}

// gravest returns the error that decides how the task continues. A table reports only once that it
// is fenced or has lost changes. If another table's temporary error hid that report, the retry would
// commit the table.
func gravest(errs ...error) (worst error) {
	for _, err := range errs {
		if gravity(err) > gravity(worst) {
			worst = err
		}
	}
	return worst
}

func gravity(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, lake.ErrFenced):
		return 4
	case errors.Is(err, lake.ErrLost), errors.Is(err, lake.ErrMoved):
		return 3
	case !lake.Passes(err):
		return 2
	}
	return 1
}
