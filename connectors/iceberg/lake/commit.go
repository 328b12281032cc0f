package lake

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"uuid"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
)

var (
	// ErrFenced says that a newer task writes the same topic partitions to the table.
	ErrFenced = errors.New("a newer task has taken over these partitions")
	// ErrMoved says that the table has other offsets than this task left there.
	ErrMoved = errors.New("another task has written these partitions to the table")
)

// attempts bounds how often Commit tries in a row. Other writers make it begin again.
const attempts = 8

// Commit makes all changes durable as one snapshot, which says that the table has everything before
// the offsets of next. After an error other than ErrFenced, ErrMoved and ErrLost, the changes are
// still there, and Commit may be called again.
func (t *Table) Commit(ctx context.Context, next map[connectors.TopicPartition]int64) error {
	t.next = next
	if t.unsure {
		landed, err := t.settle(ctx)
		if landed || err != nil {
			return err
		}
	}
	if !t.Pending() {
		return nil
	}
	if err := t.seal(ctx); err != nil {
		return err
	}
	if err := t.closeStream(ctx); err != nil {
		return err
	}
	if t.commit == "" {
		t.commit = uuid.New().String()
	}
	for n := 1; ; n++ {
		err := t.try(ctx, next)
		if err == nil || errors.Is(err, ErrLost) {
			return err
		}
		t.opts.Logger.Debug("a commit has failed", "table", t.name, "attempt", n, "err", err)
		landed, serr := t.settle(ctx)
		if landed || serr != nil {
			return serr
		}
		if n == attempts || ctx.Err() != nil {
			return fmt.Errorf("cannot commit to table %s: %w", t.name, err)
		}
		retry := backoff.Policy{Min: 20 * time.Millisecond, Max: 10 * time.Second}
		if err := retry.Wait(ctx, n); err != nil {
			return err
		}
	}
}

// settle finds out what became of a commit that has ended with an error. true: it is in the table.
// Whatever the error said, the catalog may have taken it.
func (t *Table) settle(ctx context.Context) (landed bool, err error) {
	t.unsure = true
	had := t.marks
	if err := t.load(ctx); err != nil {
		t.marks = had
		return false, err
	}
	t.unsure = false
	landed = t.marks != nil && t.marks.Commit == t.commit && t.commit != ""
	for tp, offset := range t.next {
		// Other offsets: an attempt of an earlier call has landed late, without the changes since then.
		if m, _ := t.marks.get(tp); m.Next != offset {
			landed = false
		}
	}
	if landed {
		for _, f := range t.news {
			f.upTo = 0
		}
		t.done()
		return true, t.look(ctx)
	}
	if err := t.stillMine(had); err != nil {
		return false, err
	}
	return false, t.look(ctx)
}

// stillMine compares the marks of this writer's partitions with those that it knows.
func (t *Table) stillMine(had *marks) error {
	for _, m := range []*marks{t.marks, had} {
		if m == nil {
			continue
		}
		for topic, of := range m.Topics {
			for partition := range of {
				tp := connectors.TopicPartition{Topic: topic, Partition: partition}
				now, _ := t.marks.get(tp)
				before, _ := had.get(tp)
				switch {
				case now == before || !t.opts.Mine(tp):
				case now.Epoch > t.opts.Epoch:
					return fmt.Errorf(
						"table %s, partition %s-%d: %w (epoch %d, this task has %d)", t.name, topic, partition, ErrFenced,
						now.Epoch, t.opts.Epoch,
					)
				default:
					return fmt.Errorf("table %s, partition %s-%d: %w", t.name, topic, partition, ErrMoved)
				}
			}
		}
	}
	return nil
}

// try makes one attempt.
func (t *Table) try(ctx context.Context, next map[connectors.TopicPartition]int64) error {
	found, err := t.find(ctx, t.news)
	if err != nil {
		return err
	}
	t.opts.Moved()
	now := t.marks.with(t.opts.Connector, t.commit, t.opts.Epoch, next)
	summary := iceberg.Properties{summaryKey: now.text()}
	txn := t.tbl.NewTransaction()
	props := iceberg.Properties{propertyKey(t.opts.Connector): now.text()}
	if err := txn.SetProperties(props); err != nil {
		return err
	}
	var after func()
	if t.opts.Deletes == Rewrite {
		after, err = commitStager{t, txn, summary}.stageRewrite(ctx, found)
	} else {
		after, err = commitStager{t, txn, summary}.stageDelta(ctx, found)
	}
	if err != nil {
		return err
	}
	if after == nil { // nothing is left of the changes, such as a delete of a row that was never there
		t.done()
		return nil
	}
	t.opts.Moved()
	if err := t.checkAge(); err != nil {
		return err
	}
	if err := t.send(ctx, txn); err != nil {
		return err
	}
	after()
	t.head = headOf(t.tbl)
	t.done()
	return nil
}

// send commits a transaction. It tries once: the library's own commit would follow the table's
// retry settings, and could put the changes on top of snapshots that they do not know.
func (t *Table) send(ctx context.Context, txn *table.Transaction) error {
	c, err := txn.TableCommit()
	if err != nil {
		return err
	}
	return t.sendCommit(ctx, c)
}

func (t *Table) sendCommit(ctx context.Context, c table.TableCommit) error {
	before := t.tbl.Metadata()
	meta, location, err := t.cat.CommitTable(ctx, c.Identifier, c.Requirements, c.Updates)
	if err != nil {
		return err
	}
	if err := t.use(table.New(t.ident, meta, location, t.fs, t.cat)); err != nil {
		return err
	}
	t.deleteOldMetadata(ctx, before)
	return nil
}

// deleteOldMetadata deletes the metadata files that have left the table's log, if the table wants
// that.
func (t *Table) deleteOldMetadata(ctx context.Context, before table.Metadata) {
	now := t.tbl.Metadata()
	if !now.Properties().GetBool(
		table.MetadataDeleteAfterCommitEnabledKey, table.MetadataDeleteAfterCommitEnabledDefault,
	) {
		return
	}
	var kept []string
	for e := range now.PreviousFiles() {
		kept = append(kept, e.MetadataFile)
	}
	fs, err := t.fs(ctx)
	if err != nil {
		return
	}
	for e := range before.PreviousFiles() {
		if !slices.Contains(kept, e.MetadataFile) {
			_ = fs.Remove(e.MetadataFile) // the catalog may have done so
		}
	}
}

// done forgets the changes: they are committed.
func (t *Table) done() {
	t.old.release()
	t.forgetNews()
	t.news, t.old, t.emptied, t.commit = nil, nil, false, ""
	clear(t.changed)
	t.upkeep.commits++
}
