package sqlsink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// ErrFenced: a newer owner of the same partitions writes to this database.
var ErrFenced = errors.New("a newer task has taken over these partitions")

// offsetTable keeps a task's offsets in the target, where they commit with the rows.
type offsetTable struct {
	*session
	// next are the offsets that the next commit stores.
	next map[connectors.TopicPartition]int64
	// known are the offsets that the database has confirmed. After a failover it may have earlier
	// ones, and lack the rows between.
	known map[connectors.TopicPartition]int64
	// unsure means that the last commit may have happened. Before the records come again, behind gets
	// the database's offsets.
	unsure bool
	behind map[connectors.TopicPartition]int64
}

func newOffsetTable(s *session) *offsetTable {
	type byPartition = map[connectors.TopicPartition]int64
	return &offsetTable{session: s, next: byPartition{}, known: byPartition{}, behind: byPartition{}}
}

// offsetsSQL makes the table of offsets.
func (t *offsetTable) offsetsSQL() string {
	q := t.dialect.Quote
	return t.dialect.CreateTable(t.v.String(OffsetsTable), []string{
		q("connector") + " varchar(191) NOT NULL", q("topic") + " varchar(249) NOT NULL", q("kpartition") + " int NOT NULL",
		q("next_offset") + " bigint NOT NULL", q("epoch") + " bigint NOT NULL",
	}, []string{q("connector"), q("topic"), q("kpartition")})
}

func (t *offsetTable) claim(tp connectors.TopicPartition, void uint64) sqldb.Claim {
	return sqldb.Claim{
		Table: t.v.String(OffsetsTable), Connector: t.tc.Connector, Partition: tp, Epoch: t.tc.Epoch, Void: void,
		Next: t.confirmed(tp),
	}
}

func (t *offsetTable) takeOver(ctx context.Context, tp connectors.TopicPartition, void uint64) (int64, error) {
	stored, err := t.takeOverAll(ctx, map[connectors.TopicPartition]uint64{tp: void})
	return stored[tp], err
}

// takeOverAll takes partitions over, and returns their offsets. voids has the sqldb.Claim.Void of each.
func (t *offsetTable) takeOverAll(
	ctx context.Context, voids map[connectors.TopicPartition]uint64,
) (map[connectors.TopicPartition]int64, error) {
	stored := map[connectors.TopicPartition]int64{}
	if len(voids) == 0 {
		return stored, nil
	}
	var claims []sqldb.Claim
	for _, tp := range inLockOrder(voids) {
		claims = append(claims, t.claim(tp, voids[tp]))
	}
	all, err := t.db.ClaimAll(ctx, claims)
	if err != nil {
		return nil, t.failure("cannot take over the offsets", err)
	}
	for i, held := range all {
		tp := claims[i].Partition
		if held.Epoch > t.tc.Epoch {
			return nil, fmt.Errorf("partition %s-%d: %w (the newer task has epoch %d, this task has %d)",
				tp.Topic, tp.Partition, ErrFenced, held.Epoch, t.tc.Epoch)
		}
		stored[tp] = held.Next
	}
	return stored, nil
}

// inLockOrder returns the keys of a map in the order in which all tasks lock their offsets.
func inLockOrder[V any](partitions map[connectors.TopicPartition]V) []connectors.TopicPartition {
	return slices.SortedFunc(maps.Keys(partitions), func(a, b connectors.TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// holds reports whether all partitions have the task's epoch and at least these offsets. Unlike
// takeOver, it does not wait for a commit in flight. A read-only server proves nothing: after a
// failover, the session may still be on the former primary.
func (t *offsetTable) holds(ctx context.Context, committed map[connectors.TopicPartition]int64) bool {
	if len(committed) == 0 {
		return true
	}
	args := []any{t.tc.Connector, int64(t.tc.Epoch)}
	for tp, next := range committed {
		args = append(args, tp.Topic, tp.Partition, next)
	}
	const one = " OR topic=? AND kpartition=? AND greatest(next_offset,0)>=?"
	rows, err := t.db.Texts(ctx, "SELECT '' FROM "+t.dialect.Quote(t.v.String(OffsetsTable))+
		" WHERE connector=? AND epoch=? AND (false"+strings.Repeat(one, len(committed))+") AND "+t.traits.IsWritable,
		args...)
	return err == nil && len(rows) == len(committed)
}

// settle finds out what became of a commit whose answer was lost: inserts must not be done twice.
func (t *offsetTable) settle(ctx context.Context, records []record.Record) error {
	if !t.unsure {
		return nil
	}
	clear(t.behind)
	voids := map[connectors.TopicPartition]uint64{}
	for i := range records {
		voids[partitionOf(&records[i])] = 0
	}
	stored, err := t.takeOverAll(ctx, voids)
	if err != nil {
		return err
	}
	for tp, next := range stored {
		if err := t.lost(tp, next); err != nil {
			return err
		}
		t.behind[tp], t.known[tp] = next, next
	}
	t.unsure = false
	return nil
}

func (t *offsetTable) confirmed(tp connectors.TopicPartition) int64 {
	if next, ok := t.known[tp]; ok {
		return next
	}
	return -1 // as the row begins
}

// lost is an error where the database has an earlier offset than it had confirmed.
func (t *offsetTable) lost(tp connectors.TopicPartition, next int64) error {
	if next >= t.confirmed(tp) {
		return nil
	}
	return connectors.Restart(fmt.Errorf("the database has offset %d of %s-%d, although it had confirmed %d: it has lost its last changes, for example by a failover to a replica that was behind. The task continues from the database's offset", next, tp.Topic, tp.Partition, t.known[tp]))
}

// store writes the offsets, in an order that all tasks share.
func (t *offsetTable) store(ctx context.Context, tx sqldb.Transaction) error {
	tps := inLockOrder(t.next)
	offsets := make([]sqldb.Offset, len(tps))
	for i, tp := range tps {
		offsets[i] = sqldb.Offset{Claim: t.claim(tp, 0), Next: t.next[tp]}
	}
	refused, err := tx.StoreAll(ctx, offsets)
	if err != nil {
		return t.failure("store offsets", err)
	}
	if refused >= 0 {
		return notMine{tps[refused]}
	}
	return nil
}

// notMine: the row of a partition's offset is not as the task left it.
type notMine struct{ connectors.TopicPartition }

func (n notMine) Error() string {
	return fmt.Sprintf("the offset of %s-%d belongs to another task", n.Topic, n.Partition)
}

// whose finds out why.
func (t *offsetTable) whose(ctx context.Context, tp connectors.TopicPartition) error {
	next, err := t.takeOver(ctx, tp, 0)
	if err != nil {
		return err
	}
	return cmp.Or(t.lost(tp, next), connectors.Restart(notMine{tp}))
}

func partitionOf(r *record.Record) connectors.TopicPartition {
	return connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}
}
