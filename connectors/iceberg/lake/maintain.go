package lake

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"
	"github.com/apache/iceberg-go/table/compaction"
)

const (
	// lookEvery is after how many commits a table looks whether its files should be compacted.
	lookEvery = 10
	// together is how many files of a size are joined at least.
	together = 8
	// expireEvery is how often old snapshots are looked for.
	expireEvery = time.Hour
)

// sizes are the largest files that are joined, in shares of a full file: small ones with small ones
// first, so that a file is written a few times only until it is full.
var sizes = []int64{64, 8, 1}

// Maintenance says what Maintain may do.
type Maintenance struct {
	Compact bool
	// Until is the time after which compaction begins no further file: changes wait meanwhile. It
	// continues in a later call. Zero: no limit.
	Until time.Time
	// MaxAge of snapshots. 0: they stay.
	MaxAge time.Duration
	// TableFirst lets the table's own history.expire.max-snapshot-age-ms replace MaxAge.
	TableFirst bool
	// MaxCount of snapshots applies with TableFirst, if the table has no such age. 0: no limit.
	MaxCount int
}

// maintainer compacts a table's files, expires its snapshots, and removes its orphan files.
type maintainer struct {
	*Table
	// commits counts the commits since the last check for a compaction.
	commits int
	// expired and swept are the last times at which it has expired snapshots and removed orphans.
	expired, swept time.Time
	sweeping       atomic.Bool
	// cleaning has the goroutines that delete files. They stop when life ends.
	cleaning sync.WaitGroup
	life     context.Context //nolint:containedctx // ends with Close
	end      context.CancelFunc
}

// commitsSinceCompaction counts up to lookEvery, so that restarts do not put off a compaction. It
// returns lookEvery if the older snapshots have expired.
func commitsSinceCompaction(meta table.Metadata) (n int) {
	for s := meta.CurrentSnapshot(); s != nil && n < lookEvery; n++ {
		if s.Summary != nil && s.Summary.Operation == table.OpReplace {
			break
		}
		if s.ParentSnapshotID == nil {
			return n + 1
		}
		if s = meta.SnapshotByID(*s.ParentSnapshotID); s == nil {
			return lookEvery
		}
	}
	return n
}

// ageByCount returns the age that keeps three quarters of MaxCount snapshots, if there are more.
func (t *maintainer) ageByCount(m Maintenance) (age time.Duration, tooMany bool) {
	snapshots := t.tbl.Metadata().Snapshots()
	if m.MaxCount == 0 || len(snapshots) <= m.MaxCount || !m.TableFirst ||
		t.tbl.Properties()[table.MaxSnapshotAgeMsKey] != "" {
		return 0, false
	}
	times := make([]int64, len(snapshots))
	for i, s := range snapshots {
		times[i] = s.TimestampMs
	}
	slices.Sort(times)
	oldestKept := times[len(times)-max(m.MaxCount*3/4, 1)]
	return max(time.Since(time.UnixMilli(oldestKept)), 0), true
}

// Expire removes the old snapshots of a table without pending changes, and waits until their files
// are deleted.
func (t *Table) Expire(ctx context.Context, m Maintenance) error {
	if t.unsure || t.Pending() || m.MaxAge == 0 {
		return nil
	}
	deleted, err := t.upkeep.expire(ctx, m)
	for deleted != nil && err == nil {
		select {
		case <-deleted:
			return nil
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(time.Second):
			t.opts.Moved()
		}
	}
	return err
}

func (m Maintenance) timeIsUp() bool { return !m.Until.IsZero() && !time.Now().Before(m.Until) }

// Maintain compacts, expires snapshots and removes orphans when due. The table has nothing to commit
// then: what it would find in old files would no longer be there. Its errors are of no consequence
// for the changes, but for those that Commit has, too.
func (t *Table) Maintain(ctx context.Context, m Maintenance) error {
	if t.unsure || t.Pending() || t.head == 0 {
		return nil
	}
	if m.Compact && t.upkeep.commits >= lookEvery && !m.timeIsUp() {
		t.upkeep.commits = 0
		if err := t.upkeep.compact(ctx, m.timeIsUp); err != nil {
			return fmt.Errorf("cannot compact table %s: %w", t.name, err)
		}
	}
	if _, tooMany := t.upkeep.ageByCount(m); m.MaxAge > 0 && (tooMany || time.Since(t.upkeep.expired) >= expireEvery) {
		t.upkeep.expired = time.Now()
		if _, err := t.upkeep.expire(ctx, m); err != nil {
			return fmt.Errorf("cannot expire snapshots of table %s: %w", t.name, err)
		}
	}
	t.upkeep.sweep()
	return nil
}

// planCompaction chooses the files to write anew: small ones if there are several, and those with
// many deleted rows.
func planCompaction(tbl *table.Table, tasks []table.FileScanTask) (groups []compaction.Group, err error) {
	full := int64(tbl.Properties().GetInt(table.WriteTargetFileSizeBytesKey, table.WriteTargetFileSizeBytesDefault))
	var configs []compaction.Config
	for _, share := range sizes {
		cfg := compaction.DefaultConfig()
		cfg.TargetFileSizeBytes, cfg.MinFileSizeBytes, cfg.MaxFileSizeBytes = full, full*3/4/share, full*9/5
		cfg.MinInputFiles = together
		configs = append(configs, cfg)
	}
	// Single files, for the sake of their deleted rows.
	cfg := compaction.DefaultConfig()
	cfg.TargetFileSizeBytes, cfg.MinFileSizeBytes, cfg.MaxFileSizeBytes, cfg.MinInputFiles = full, 0, 1<<62, 1
	for _, cfg := range append(configs, cfg) {
		plan, err := cfg.PlanCompaction(tasks)
		if err != nil {
			return nil, err
		}
		taken := map[string]bool{}
		for _, g := range plan.Groups {
			for _, task := range g.Tasks {
				taken[task.File.FilePath()] = true
			}
		}
		groups = append(groups, plan.Groups...)
		tasks = slices.DeleteFunc(tasks, func(task table.FileScanTask) bool { return taken[task.File.FilePath()] })
	}
	// Files with the most delete files go first: those can be removed only after their oldest data file.
	slices.SortStableFunc(groups, func(a, b compaction.Group) int { return mostDeleteFiles(b) - mostDeleteFiles(a) })
	return groups, nil
}

func mostDeleteFiles(g compaction.Group) (n int) {
	for _, task := range g.Tasks {
		n = max(n, len(task.DeleteFiles)+len(task.EqualityDeleteFiles))
	}
	return n
}

// compact rewrites groups of files, at least one, until timeIsUp. If some are left, it stays due.
func (t *maintainer) compact(ctx context.Context, timeIsUp func() bool) error {
	tasks, err := t.wholeFiles(ctx)
	if err != nil {
		return err
	}
	left, err := planCompaction(t.tbl, tasks)
	if err != nil || len(left) == 0 {
		return err
	}
	store, err := t.fs(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	txn := t.tbl.NewTransaction()
	summary := iceberg.Properties{}
	if t.marks != nil {
		summary[summaryKey] = t.marks.text() // so that older snapshots can go
	}
	rewrite := txn.NewRewrite(summary)
	gone, done := map[string]struct{}{}, map[string]bool{}
	for len(left) > 0 && (len(gone) == 0 || !timeIsUp()) {
		g := left[0]
		left = left[1:]
		r, err := table.ExecuteCompactionGroup(
			ctx, t.tbl, table.CompactionTaskGroup{
				PartitionKey: g.PartitionKey, Tasks: g.Tasks, TotalSizeBytes: g.TotalSizeBytes,
			},
			table.WithCompactionScanConcurrency(1), table.WithCompactionArrowBatchSize(8<<10),
			table.WithCompactionRecordBatchBufferSize(1),
		)
		if err != nil {
			return err
		}
		for _, df := range r.OldDataFiles {
			gone[df.FilePath()] = struct{}{}
		}
		// Despite their name, these can also delete rows of files that stay. The dead ones are collected below.
		r.SafePosDeletes = nil
		for _, d := range r.SafeDeletionVectors {
			done[d.FilePath()] = true
		}
		rewrite.ApplyResult(r)
		t.opts.Moved()
	}
	snapshot := t.tbl.CurrentSnapshot()
	equality, err := compaction.CollectDeadEqualityDeletesWithSpecs(ctx, store, t.tbl.Metadata(), snapshot, gone)
	if err != nil {
		return err
	}
	positions, err := compaction.CollectDeadPositionDeletes(ctx, store, snapshot, gone)
	if err != nil {
		return err
	}
	for _, d := range append(equality, positions...) {
		if !done[d.FilePath()] {
			done[d.FilePath()] = true
			rewrite.DeleteFile(d)
		}
	}
	if err := rewrite.Commit(ctx); err != nil {
		return err
	}
	if err := t.send(ctx, txn); err != nil {
		if _, serr := t.settle(ctx); serr != nil {
			return serr
		}
		return err
	}
	t.opts.Logger.Info(
		"compacted a table", "table", t.name, "files", len(gone), "deletes", len(done), "took",
		time.Since(began).Round(time.Millisecond), "groups_left", len(left),
	)
	if len(left) > 0 {
		t.commits = lookEvery
	}
	return t.look(ctx)
}

// expire removes old snapshots and their partition specs. deleted is as in expireSnapshots.
func (t *maintainer) expire(ctx context.Context, m Maintenance) (deleted chan struct{}, err error) {
	if deleted, err = t.expireSnapshots(ctx, m); err == nil {
		err = t.removeDeadSpecs(ctx)
	}
	return deleted, err
}

// expireSnapshots removes old snapshots from the metadata, and deletes the files that only they had
// in the background. deleted is closed after that, and is nil if nothing has expired.
func (t *maintainer) expireSnapshots(ctx context.Context, m Maintenance) (deleted chan struct{}, err error) {
	if !t.tbl.Properties().GetBool(table.GCEnabledKey, true) {
		return nil, nil
	}
	if age, tooMany := t.ageByCount(m); tooMany {
		m.MaxAge = min(m.MaxAge, age)
	}
	// Without options, the library follows the retention policy of the table and its branches.
	var opts []table.ExpireSnapshotsOpt
	if !m.TableFirst || t.tbl.Properties()[table.MaxSnapshotAgeMsKey] == "" {
		opts = append(opts, table.WithOlderThan(m.MaxAge))
	}
	txn := t.tbl.NewTransaction()
	if err := txn.ExpireSnapshots(opts...); err != nil {
		return nil, err
	}
	c, err := txn.TableCommit()
	if err != nil || len(c.Updates) == 0 {
		return nil, err
	}
	before := t.tbl
	if err := t.send(ctx, txn); err != nil {
		if _, serr := t.settle(ctx); serr != nil {
			return nil, serr
		}
		return nil, err
	}
	after, log, deleted := t.tbl, t.opts.Logger, make(chan struct{})
	t.cleaning.Go(func() { // Close waits for it
		defer close(deleted)
		for _, u := range c.Updates {
			if err := u.PostCommit(t.life, before, after); !onlyMissing(err) && t.life.Err() == nil {
				log.Warn("files of expired snapshots could not be deleted", "table", t.name, "err", err)
			}
		}
	})
	return deleted, nil
}

// onlyMissing reports whether all that has failed is to delete files that are gone: manifests also name files that were
// deleted with earlier snapshots.
func onlyMissing(err error) bool {
	if all, ok := err.(interface{ Unwrap() []error }); ok { // each of them counts
		return !slices.ContainsFunc(all.Unwrap(), func(err error) bool { return !onlyMissing(err) })
	}
	return err == nil || errors.Is(err, fs.ErrNotExist)
}
