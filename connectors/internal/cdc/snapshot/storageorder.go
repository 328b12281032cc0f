package snapshot

import (
	"context"
	"slices"
	"strings"
)

// A read in the order of a random key visits a page for each row. So a pass may walk along the table's
// storage instead. A row that stays unchanged during the pass keeps its address, and exactly one chunk
// has it. A row that moves can miss all chunks, so the stream loads it (movedrows.go). A rewrite of
// the table moves rows without changes, and restarts the pass.

// storageSuffix ends the Table.Order of a pass in storage order.
const storageSuffix = ",in storage order"

// rewritesMax is the number of rewrites after which a load uses the key. Otherwise a nightly rewrite
// could keep a long load from ending.
const rewritesMax = 2

// StorageReader is a Conn that can read a table in the order of its storage.
type StorageReader[T any] interface {
	// Storage returns the present storage of a table with a key. It returns nil if the table cannot be
	// read in that order, or if the stream may leave out a change that moves a row.
	Storage(ctx context.Context, t T) (*Storage[T], error)
	// IsScattered reports whether a read by key would visit far more pages. t is a Storage.Of.
	IsScattered(ctx context.Context, t T) (bool, error)
}

// Storage describes the files of a table.
type Storage[T any] struct {
	// Of replaces Table.Of. The bounds of its spans are single literals, which are addresses of rows.
	// Bound and Rows return ErrOutdated after a rewrite.
	Of T
	// Has reports whether an address belongs to the present files.
	Has func(address string) bool
}

// holds reports whether a pass can continue at a progress in storage order.
func (s *Storage[T]) holds(p Progress) bool {
	addresses := slices.Clone(p.After)
	for _, gap := range p.Gaps {
		addresses = slices.Concat(addresses, gap.Lo, gap.Hi)
	}
	return !slices.ContainsFunc(addresses, func(address string) bool { return !s.Has(address) })
}

// inStorageOrder returns the table for a pass in storage order.
func (t *Table[T]) inStorageOrder(s *Storage[T]) *Table[T] {
	stored := *t
	stored.Of, stored.Key, stored.Order, stored.storage = s.Of, 1, t.Order+storageSuffix, s
	return &stored
}

// continues reports whether a pass over the table can continue at a progress.
func (t *Table[T]) continues(p Progress) bool {
	if t.storage != nil {
		return len(p.After) == 1 && p.Order == t.Order && t.storage.holds(p)
	}
	return len(p.After) == t.Key && (p.Order == "" || p.Order == t.Order)
}

func (p Progress) isInStorageOrder() bool { return strings.HasSuffix(p.Order, storageSuffix) }

// orderChoice chooses the order of each pass of one load.
type orderChoice struct {
	// lost has the addresses at which rewrites have ended earlier passes.
	lost []string
}

// chooseTable returns t, or t in storage order, for a pass that cannot continue by key. A pass in
// storage order continues if it can.
func chooseTable[T any](
	ctx context.Context, server StorageReader[T], t *Table[T], p Progress, choice *orderChoice,
) (*Table[T], error) {
	storage, err := server.Storage(ctx, t.Of)
	if err != nil || storage == nil {
		return t, err
	}
	stored := t.inStorageOrder(storage)
	if stored.continues(p) {
		return stored, nil
	}
	if !choice.allowsRestart(p) {
		return t, nil
	}
	if isScattered, err := server.IsScattered(ctx, storage.Of); err != nil || !isScattered {
		return t, err
	}
	return stored, nil
}

// orderedTable returns a helper's table in the order that task 0 has chosen.
func orderedTable[T any](ctx context.Context, conn any, t *Table[T], o *order) (*Table[T], error) {
	server, ok := conn.(StorageReader[T])
	if !ok || !o.Stored {
		return t, nil
	}
	storage, err := server.Storage(ctx, t.Of)
	if err != nil || storage == nil { // the fingerprint then differs
		return t, err
	}
	return t.inStorageOrder(storage), nil
}

// allowsRestart notes the progress that a pass has lost, and reports whether the next may use storage order.
func (o *orderChoice) allowsRestart(p Progress) bool {
	if address := strings.Join(p.After, ","); p.isInStorageOrder() && !slices.Contains(o.lost, address) {
		o.lost = append(o.lost, address)
	}
	return len(o.lost) < rewritesMax
}

// MissedValues notes that the stream emits changes of a table without values that it should have
// read. A pass in storage order relies on these values, and so begins again. Called on the stream's
// goroutine.
func (n *Snapshot[K, P, T]) MissedValues(id K) {
	if !n.Reading(id) {
		return
	}
	n.inFlight.raiseEpoch(id)
	if n.loads.of(id).isInStorageOrder() {
		n.loads.advance(id, Progress{})
	}
}
