package sqlsink

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// Helper tasks write blocks of a first load ahead of task 0 (decision 15). They coordinate through
// rows of the offsets table with negative partitions: one row is task 0's offer, and each block has one.
// A helper locks its block's row with epoch 0, and marks it in the transaction of the block's rows.
// Task 0 claims the row with its own epoch. That waits for a helper's transaction, and fences later ones.

const (
	offerPartition = -1
	// blockWritten is the offset in the row of a block that a helper has written.
	blockWritten = 1
)

var errHelperDDL = errors.New("only the first task changes tables")

func blockPartition(tp connectors.TopicPartition, block int32) connectors.TopicPartition {
	return connectors.TopicPartition{Topic: tp.Topic, Partition: offerPartition - 1 - block}
}

// loadHelp is the state of a helper.
type loadHelp struct {
	// version is that of the cached states, and suits says when to try again after an unsuitable block.
	version int64
	suits   sqldb.Guess
}

// OfferedLoad returns the offset from which helpers may write blocks, or -1.
func (t *task) OfferedLoad(ctx context.Context, tp connectors.TopicPartition) (int64, error) {
	rows, err := t.db.Texts(ctx, "SELECT concat(next_offset) FROM "+t.dialect.Quote(t.v.String(OffsetsTable))+
		" WHERE connector=? AND topic=? AND kpartition="+strconv.Itoa(offerPartition), t.tc.Connector, tp.Topic)
	if len(rows) == 0 || err != nil {
		return -1, t.failed("read the offsets", err)
	}
	return strconv.ParseInt(rows[0][0], 10, 64)
}

// OfferLoad lets helpers write the blocks from an offset on, and forgets the blocks before first.
func (t *task) OfferLoad(ctx context.Context, tp connectors.TopicPartition, from int64, first int32) error {
	if t.stream != nil {
		t.stream.forgetHelped() // their records were held back, and a catch-up has written them
	}
	offer := connectors.TopicPartition{Topic: tp.Topic, Partition: offerPartition}
	if _, err := t.topics.offsets.takeOver(ctx, offer, 0); err != nil {
		return err
	}
	return t.commitOffsets(ctx, func(tx sqldb.Transaction) error {
		if mine, err := tx.Store(ctx, t.topics.offsets.claim(offer, 0), from); err != nil || !mine {
			return err
		}
		return t.deleteOffsets(ctx, tx, tp, ">? AND kpartition<?", blockPartition(tp, first).Partition, offerPartition)
	})
}

// WithdrawLoad removes the offer and the blocks. When it returns, no helper can commit any more.
func (t *task) WithdrawLoad(ctx context.Context, tp connectors.TopicPartition) error {
	rows, err := t.db.Texts(ctx, "SELECT '' FROM "+t.dialect.Quote(t.v.String(OffsetsTable))+
		" WHERE connector=? AND topic=? AND kpartition<0 LIMIT 1", t.tc.Connector, tp.Topic)
	if len(rows) == 0 || err != nil {
		return t.failed("read the offsets", err)
	}
	// A helper that has seen the offer has locked its block before, so the second statement waits for it.
	for _, condition := range []string{"=?", "<?"} {
		if err := t.commitOffsets(ctx, func(tx sqldb.Transaction) error {
			return t.deleteOffsets(ctx, tx, tp, condition+" AND epoch<=?", offerPartition, int64(t.tc.Epoch))
		}); err != nil {
			return err
		}
	}
	return nil
}

func (t *task) deleteOffsets(
	ctx context.Context, tx sqldb.Transaction, tp connectors.TopicPartition, condition string, args ...any,
) error {
	return tx.Exec(ctx, "DELETE FROM "+t.dialect.Quote(t.v.String(OffsetsTable))+
		" WHERE connector=? AND topic=? AND kpartition"+condition, append([]any{t.tc.Connector, tp.Topic}, args...)...)
}

// commitOffsets runs statements on the offsets table in a transaction of their own.
func (t *task) commitOffsets(ctx context.Context, write func(sqldb.Transaction) error) error {
	tx, err := t.db.BeginConcurrent(ctx)
	if err != nil {
		return t.failure("begin", err)
	}
	defer tx.Rollback()
	if err = write(tx); err == nil {
		err = tx.Commit(ctx)
	}
	return t.failed("store offsets", err)
}

// TakeBlock keeps helpers away from a block, and reports whether one has written it.
func (t *task) TakeBlock(ctx context.Context, tp connectors.TopicPartition, block int32) (written bool, err error) {
	next, err := t.topics.offsets.takeOver(ctx, blockPartition(tp, block), 0)
	if written = next == blockWritten && t.stream != nil; written {
		t.stream.helped = append(t.stream.helped, blockPartition(tp, block))
	}
	return written, err
}

// requireHelped lets the next commit fail if the database has lost a helper's block, as in a failover.
func (s *stream) requireHelped() {
	for _, block := range s.helped {
		s.offsets.known[block], s.offsets.next[block] = blockWritten, blockWritten
	}
}

// helpedOffsets returns the offsets that requireHelped stores.
func (s *stream) helpedOffsets() map[connectors.TopicPartition]int64 {
	offsets := map[connectors.TopicPartition]int64{}
	for _, block := range s.helped {
		offsets[block] = blockWritten
	}
	return offsets
}

func (s *stream) forgetHelped() {
	for _, block := range s.helped {
		delete(s.offsets.known, block)
	}
	s.helped = nil
}

// WriteBlock writes the loaded rows of a block as a helper, and reports whether it has committed them.
// Otherwise task 0 writes them. rows gets the present offer, and returns nil if that does not cover the
// block. version changes with each table event.
func (t *task) WriteBlock(
	ctx context.Context, tp connectors.TopicPartition, block int32, version int64,
	rows func(offered int64) ([]record.Record, error),
) (written bool, err error) {
	if err := t.enterStream(ctx); err != nil {
		return false, err
	}
	s := t.stream
	s.schema.beforeDDL = func(context.Context) error { return errHelperDDL }
	if t.help.version != version {
		t.help = loadHelp{version: version}
		s.follower.Forget()
	}
	if !t.help.suits.Due() {
		return false, nil
	}
	claim := s.offsets.claim(blockPartition(tp, block), 0)
	claim.Epoch = 0
	if next, epoch, err := s.db.Claim(ctx, claim); err != nil || epoch > 0 || next == blockWritten {
		return false, t.failed("claim a block", err)
	}
	tx, err := s.db.BeginConcurrent(ctx)
	if err != nil {
		return false, t.failure("begin", err)
	}
	defer tx.Rollback()
	if mine, err := tx.Store(ctx, claim, blockWritten); err != nil || !mine {
		return false, t.failed("lock a block", err)
	}
	offered, err := t.OfferedLoad(ctx, tp)
	if err != nil || offered < 0 {
		return false, err
	}
	if s.changes.batch, err = rows(offered); len(s.changes.batch) == 0 && err == nil {
		return false, nil
	}
	if err == nil {
		written, err = s.writeLoaded(ctx, tx)
	}
	if s.changes.batch, err = nil, cmp.Or(err, ctx.Err()); !written || err != nil {
		t.help.suits.Wrong()
		return false, err
	}
	t.help.suits = sqldb.Guess{}
	return true, t.failed("commit a block", tx.Commit(ctx))
}

// writeLoaded writes the batch if it has only new rows of tables in their first load. Task 0 can apply
// an older change to such a row, but then also all changes up to the row's version. That is not so for
// cascades, which have no rows of their own.
func (s *stream) writeLoaded(ctx context.Context, tx sqldb.Transaction) (bool, error) {
	defer s.discard()
	clear(s.schema.tables) // task 0 widens columns without an event
	if err := s.follower.Load(ctx); err != nil {
		return false, err
	}
	for i := range s.changes.batch {
		c, err := s.changes.readChange(&s.changes.batch[i])
		if err != nil || c != nil && (c.Before != nil || c.After == nil) {
			return false, err
		}
	}
	if err := s.reader.takeBatch(ctx); err != nil {
		return false, err
	}
	all, err := s.reader.output.prepare(ctx)
	if err != nil || !s.isIndependent(all) || s.following.Shape != tables.Mirror || s.following.Merge {
		return false, err
	}
	for _, p := range all {
		if len(p.copies) != 1 {
			return false, nil
		}
		if c := p.copies[0]; !c.Loading() || c.Side() != "" || c.Ended.ID != "" || len(detailsOf(c).Cascades) > 0 {
			return false, nil
		}
	}
	for _, p := range all {
		guilty, err := s.parallel.writer.write(ctx, tx, p)
		if len(guilty) > 0 || errors.As(err, new(abandonedLoadError)) {
			return false, nil // task 0 writes the block, and reports its invalid rows
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}
