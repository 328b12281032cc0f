package snapshot

import (
	"context"
	"errors"
	"log/slog"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

// readLoop reads the tables of the initial snapshot, and then the requested ones. It runs on its
// own goroutine.
type readLoop[K Name, P Place[P], T any] struct {
	log           Log[K, P]
	logger        *slog.Logger
	threads       int
	only          bool
	at            *Stored
	announcer     *announcer[K]
	stream        *streamCalls[K, P]
	holder        *streamHold[K, P]
	conns         *connPools[K, P, T]
	loads         *loadProgress[K]
	requests      *readRequests[K, P]
	grants        *helperGrants[K, P]
	announcements *announceLoop[K, P, T]
	reader        *tableReader[K, P, T]

	// first means that the task has started during the initial snapshot.
	first bool
	gate  *reloadGate[K, P, T]
}

func (n *readLoop[K, P, T]) run(ctx context.Context) error {
	defer n.conns.hangUp()
	if n.first {
		if err := n.initial(ctx); err != nil {
			return err
		}
	}
	for {
		if err := n.requested(ctx); err != nil {
			return err
		}
		if n.only {
			return n.end(ctx)
		}
		select {
		case <-n.requests.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// requested reads the tables that are asked for now.
func (n *readLoop[K, P, T]) requested(ctx context.Context) error {
	var todo []K
	if err := n.stream.Do(ctx, func() {
		for name, r := range n.at.Requests {
			if !r.Expected {
				todo = append(todo, n.log.Named(name))
			}
		}
	}); err != nil {
		return err
	}
	todo, err := n.gate.admit(ctx, todo)
	if err != nil || len(todo) == 0 {
		return err
	}
	if err := n.reader.read(ctx, todo, n.threads); err != nil {
		return err
	}
	n.conns.hangUp()
	return n.stream.save(ctx)
}

func (n *readLoop[K, P, T]) initial(ctx context.Context) error {
	if err := n.readShared(ctx); err != nil {
		return err
	}
	n.conns.hangUp()
	if n.announcer.isOn && n.only { // a task does nothing after the offset of a complete snapshot
		if err := n.announcements.announceOwed(ctx); err != nil {
			return err
		}
	}
	n.logger.Info("initial snapshot is complete", "tables", len(n.loads.tables), "rows", n.loads.rows.Load())
	if err := n.stream.Do(ctx, n.at.complete); err != nil {
		return err
	}
	return n.stream.save(ctx)
}

// readShared reads the tables of the initial snapshot.
func (n *readLoop[K, P, T]) readShared(ctx context.Context) error {
	if n.grants.roster == nil {
		return n.reader.read(ctx, n.loads.todo, n.threads)
	}
	n.logger.Info("the other tasks help with the initial snapshot", "helpers", len(n.grants.roster.helpers)-1)
	defer n.conns.closeAsker()
	g, reading := errgroup.WithContext(ctx)
	g.Go(cdc.Guard(func() error { return n.grants.roster.watch(reading) }))
	errDone := errors.New("all tables are read")
	g.Go(cdc.Guard(func() (err error) {
		if err := n.reader.read(reading, n.loads.todo, cap(n.conns.spare)); err != nil {
			return err
		}
		if derr := n.stream.Do(reading, func() { err = n.grants.settle(reading) }); derr != nil || err != nil {
			return errors.Join(derr, err)
		}
		return errDone
	}))
	if err := g.Wait(); !errors.Is(err, errDone) {
		return err
	}
	return nil
}

// end has the stream stand still for good, behind an offset that says so.
func (n *readLoop[K, P, T]) end(ctx context.Context) error {
	var err error
	if derr := n.holder.stand(ctx, func() { err = n.log.Flush(ctx, true) }); derr != nil {
		return derr
	}
	if err != nil {
		return err
	}
	n.logger.Info("the task is done: snapshot.mode=initial_only reads only the initial snapshot")
	return cdc.ErrComplete
}
