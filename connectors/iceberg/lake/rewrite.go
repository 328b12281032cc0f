package lake

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/compute"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"
)

// stageRewrite replaces the files that have old rows by files without them. After Truncate it
// replaces all files.
func (t commitStager) stageRewrite(ctx context.Context, found []hits) (after func(), err error) {
	var gone, deletes, added []iceberg.DataFile
	news := map[*dataFile]bool{}
	for _, f := range t.news {
		news[f] = true
	}
	drop := func(f *dataFile) {
		gone = append(gone, f.task.File)
		deletes = append(deletes, f.task.DeletionVectorFiles...)
	}
	if t.emptied {
		if !t.finds() && t.head != 0 {
			if err := t.plan(ctx); err != nil {
				return nil, err
			}
		}
		for _, f := range t.files {
			drop(f)
		}
	}
	for _, h := range found {
		if !news[h.f] && t.emptied {
			continue
		}
		files, err := t.withoutOld(ctx, h.f)
		if err != nil {
			return nil, fmt.Errorf("rewrite %s: %w", h.f.path(), err)
		}
		if news[h.f] {
			delete(news, h.f)
		} else {
			drop(h.f)
		}
		added = append(added, files...)
		t.opts.Moved()
	}
	for f := range news {
		added = append(added, f.task.File)
	}
	if len(gone)+len(added) == 0 {
		return nil, nil
	}
	switch {
	case len(gone) == 0:
		err = t.txn.NewRowDelta(t.summary).AddRows(added...).Commit(ctx)
	case t.tbl.Metadata().Version() >= 3: // the library wants row ids for the other way
		result := table.CompactionGroupResult{OldDataFiles: gone, NewDataFiles: added, SafeDeletionVectors: deletes}
		err = t.txn.NewRewrite(t.summary).ApplyResult(result).Commit(ctx)
	default:
		if deletes, err = t.deadPositions(ctx, gone); err == nil {
			err = t.txn.ReplaceFiles(ctx, gone, added, deletes, t.summary, table.WithoutAutoNameMapping())
		}
	}
	if err != nil {
		return nil, err
	}
	return func() {
		removed := map[string]*dataFile{}
		for _, df := range gone {
			removed[df.FilePath()] = t.files[df.FilePath()]
		}
		t.forget(removed)
		maps.DeleteFunc(t.files, func(path string, _ *dataFile) bool { return removed[path] != nil })
		for _, df := range added {
			f := newFile(df, 0)
			if at := slices.IndexFunc(t.news, func(n *dataFile) bool { return n.path() == df.FilePath() }); at >= 0 {
				f.keys = t.news[at].keys
			}
			t.files[df.FilePath()] = f
		}
	}, nil
}

// deadPositions returns the position delete files that leave an emptied table with its data files.
// No later compaction would find them.
func (t commitStager) deadPositions(ctx context.Context, gone []iceberg.DataFile) ([]iceberg.DataFile, error) {
	store, err := t.fs(ctx)
	if err != nil || !t.emptied {
		return nil, err
	}
	paths := map[string]struct{}{}
	for _, df := range gone {
		paths[df.FilePath()] = struct{}{}
	}
	return table.CollectDeadPositionDeletes(ctx, store, t.tbl.CurrentSnapshot(), paths)
}

// withoutOld writes the rows of a file that have not changed since.
func (t commitStager) withoutOld(ctx context.Context, f *dataFile) (out []iceberg.DataFile, err error) {
	schema, batches, err := t.tbl.Scan(table.WithMaxConcurrency(1)).ReadTasks(ctx, []table.FileScanTask{f.task})
	if err != nil {
		return nil, err
	}
	kept := func(yield func(arrow.RecordBatch, error) bool) {
		for b, err := range batches {
			if err == nil {
				b, err = t.unchanged(ctx, b, f.upTo)
			}
			if !yield(b, err) || err != nil {
				return
			}
		}
	}
	for df, err := range table.WriteRecords(ctx, t.tbl, schema, kept, writeOptions(t.tbl)...) {
		if err != nil {
			return nil, err
		}
		out = append(out, df)
	}
	return out, nil
}

// unchanged returns the rows of a batch whose keys have not changed after a segment.
func (t commitStager) unchanged(ctx context.Context, b arrow.RecordBatch, upTo uint32) (arrow.RecordBatch, error) {
	defer b.Release()
	columns := make([]arrow.Array, len(t.keyer.fields))
	for i, f := range t.keyer.fields {
		at := b.Schema().FieldIndices(f.Name)
		if len(at) == 0 {
			return nil, fmt.Errorf("column %q is missing", f.Name)
		}
		columns[i] = b.Column(at[0])
	}
	l := &keyList{}
	if err := t.keyer.ofColumns(l, columns, int(b.NumRows())); err != nil {
		return nil, err
	}
	mask := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer mask.Release()
	for i := range l.lo {
		c, ok := t.changed[l.at(i)]
		mask.Append(!ok || c.segment <= upTo)
	}
	keep := mask.NewBooleanArray()
	defer keep.Release()
	return compute.FilterRecordBatch(ctx, b, keep, compute.DefaultFilterOptions())
}
