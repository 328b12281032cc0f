package pipe

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/worker/runner"
)

// shortestRereadPause is the shortest time between two readings of the acceptances.
const shortestRereadPause = 300 * time.Millisecond

// contractBook keeps the contracts of a task's steps in the pipeline's notes. Outside a pipeline,
// they last as long as the task.
type contractBook struct {
	deps  runner.Deps
	rules *contracts.Rules

	// mu guards the rest, and the checkpoints that use the book.
	mu sync.Mutex
	*contracts.Book
	codec *change.Codec
	// steps has the IDs of the task's steps. upstream and rewritten describe them for the next one.
	rewritten []string
	steps     map[string]bool
	upstream  string
	// notes is nil until it is needed. release returns its admin client.
	notes   *runner.Notes
	release func(error)
	// rereadAt is zero before the first reading.
	rereadAt time.Time
}

func newContractBook(d runner.Deps) (*contractBook, error) {
	b := &contractBook{deps: d, Book: contracts.NewBook(contracts.HostOf(d.Connector)), steps: map[string]bool{}}
	var err error
	if b.rules, err = contracts.ParsePolicy(d.Settings.Contracts); err != nil {
		return nil, fmt.Errorf("cannot read the contracts in the config: %w", err)
	}
	b.codec, err = change.NewCodec(d.Converters)
	return b, err
}

// register adds a step of the task. It makes the ID unique, because a step can occur twice.
func (b *contractBook) register(step *contracts.Step) {
	for b.steps[step.ID] {
		step.ID += "'"
	}
	b.steps[step.ID], step.Rules = true, b.rules
}

func (b *contractBook) isStored() bool { return b.deps.Pipeline != "" && b.deps.OffsetsTopic != "" }

func (b *contractBook) connect(ctx context.Context) error {
	if b.notes != nil {
		return nil
	}
	owner := b.deps
	owner.Connector = contracts.Owner(owner.Pipeline)
	admin, release, err := owner.Admins.Get(ctx, owner.Kafka)
	if err == nil {
		b.notes, b.release = runner.NewNotes(owner, admin), release
	}
	return err
}

// load reads the notes, unless it has done so before.
func (b *contractBook) load(ctx context.Context) error {
	if !b.rereadAt.IsZero() {
		return nil
	}
	_, err := b.reread(ctx)
	b.Retire(func(step string) bool { return b.steps[step] })
	return err
}

// reread looks for new acceptances. Many tables can wait, so it spends at most a tenth of the time on it.
func (b *contractBook) reread(ctx context.Context) (hasRead bool, _ error) {
	began := time.Now()
	if !b.isStored() || began.Before(b.rereadAt) {
		return false, nil
	}
	if err := b.connect(ctx); err != nil {
		return false, err
	}
	notes, err := b.notes.Load(ctx)
	if err == nil {
		err = b.Restore(notes)
	}
	if err != nil {
		return false, err
	}
	b.rereadAt = time.Now().Add(max(shortestRereadPause, min(10*time.Since(began), 10*time.Second)))
	return true, nil
}

// save returns when the changed contracts are durable. Only task 0 of a sink that is not spread
// stores them. All sources share the contracts, so a spread task with news waits for the single task.
// A helper of a shared load stores nothing, because task 0 sees the same tables.
func (b *contractBook) save(ctx context.Context) error {
	if b.HasNews() && b.deps.SingleTask != nil {
		if err := b.deps.SingleTask(ctx); err != nil {
			return err
		}
	}
	if b.deps.IsSpread {
		return nil
	}
	return b.Save(func(notes []connectors.Note) error {
		if !b.isStored() || b.deps.Task > 0 {
			return nil
		}
		if err := b.connect(ctx); err != nil {
			return err
		}
		return b.notes.Save(ctx, notes...)
	})
}

func (b *contractBook) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.notes != nil {
		b.notes.Close()
		b.release(nil)
		b.notes = nil
	}
}
