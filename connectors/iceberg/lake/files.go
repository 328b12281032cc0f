package lake

import (
	"context"
	"fmt"
	"runtime"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"
	"github.com/apache/iceberg-go/table/dv"
	"golang.org/x/sync/errgroup"
)

// dataFile is a data file of the table's newest snapshot, or one that the next snapshot will have.
type dataFile struct {
	task table.FileScanTask
	// dead are the deleted rows. vector is the deletion vector that says so. It is nil if there is
	// none, or if position delete files have this role.
	dead   *dv.RoaringPositionBitmap
	vector iceberg.DataFile
	keys   *keyList // nil: not in memory
	// upTo is the last segment that the file may have rows of. 0: the file is committed.
	upTo uint32
}

func (f *dataFile) path() string { return f.task.File.FilePath() }

func (f *dataFile) deadRows() int64 {
	if f.dead == nil {
		return 0
	}
	return f.dead.Cardinality()
}

// newFile is a file that was just written.
func newFile(df iceberg.DataFile, upTo uint32) *dataFile {
	return &dataFile{task: table.FileScanTask{File: df, Length: df.FileSizeBytes()}, upTo: upTo}
}

// look finds out about the table's newest snapshot. It keeps what is known of files that were there
// before.
func (t *Table) look(ctx context.Context) error {
	t.head = headOf(t.tbl)
	preloaded := t.preloaded
	t.preloaded = nil
	if preloaded != nil && t.finds() {
		t.files = preloaded
		return nil
	}
	if t.head != 0 && t.finds() {
		err := t.plan(ctx)
		t.unsure = t.unsure || err != nil // a commit with some files missing would leave old rows
		return err
	}
	t.forget(t.files)
	t.files = map[string]*dataFile{}
	return nil
}

// Preload reads the manifests and deletes that the first SetKey with a key would read. It lets a
// caller wait for several tables at once. After an error, SetKey reads them itself.
func (t *Table) Preload(ctx context.Context) error {
	if t.KeyIsSet() || headOf(t.tbl) == 0 || t.opts.Deletes == Equality {
		return nil
	}
	err := t.plan(ctx)
	if err == nil {
		t.preloaded = t.files
	}
	t.files = nil
	return err
}

// finds reports whether the table has to find old rows in committed files.
func (t *Table) finds() bool { return t.keyer != nil && t.opts.Deletes != Equality }

// wholeFiles returns one task for each data file. The library splits large files into several tasks,
// and a rewrite of one of them would replace the file with a part of its rows.
func (t *Table) wholeFiles(ctx context.Context) ([]table.FileScanTask, error) {
	tasks, err := t.tbl.Scan().PlanFiles(ctx)
	tasks = slices.DeleteFunc(tasks, func(task table.FileScanTask) bool { return task.Start != 0 })
	for i := range tasks {
		tasks[i].Length = tasks[i].File.FileSizeBytes()
	}
	return tasks, err
}

// plan reads which files the table has.
func (t *Table) plan(ctx context.Context) error {
	tasks, err := t.wholeFiles(ctx)
	if err != nil {
		return fmt.Errorf("cannot read the manifests of table %s: %w", t.name, err)
	}
	fs, err := t.tbl.FS(ctx)
	if err != nil {
		return err
	}
	had := t.files
	t.files = map[string]*dataFile{}
	var g errgroup.Group
	g.SetLimit(atOnce)
	var byFile []iceberg.DataFile // position delete files, which may be about several data files
	for _, task := range tasks {
		f := &dataFile{task: task}
		old := had[f.path()]
		if old != nil {
			f.keys = old.keys
		}
		t.files[f.path()] = f
		if len(task.DeletionVectorFiles) == 0 {
			for _, d := range task.DeleteFiles {
				if !slices.ContainsFunc(byFile, func(o iceberg.DataFile) bool { return o.FilePath() == d.FilePath() }) {
					byFile = append(byFile, d)
				}
			}
			continue
		}
		f.vector = task.DeletionVectorFiles[0]
		if old != nil && old.vector != nil && old.vector.FilePath() == f.vector.FilePath() {
			f.dead = old.dead
			continue
		}
		g.Go(func() (err error) {
			if f.dead, err = dv.ReadDV(fs, f.vector); err != nil {
				f.vector = nil // the next call must read it again
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("cannot read a deletion vector of table %s: %w", t.name, err)
	}
	for path := range t.files {
		delete(had, path)
	}
	t.forget(had)
	for _, d := range byFile {
		if err := t.readPositions(ctx, d); err != nil {
			return fmt.Errorf("cannot read a position delete file of table %s: %w", t.name, err)
		}
	}
	return nil
}

// forget gives back the memory of files that are no longer in the table.
func (t *Table) forget(files map[string]*dataFile) {
	for _, f := range files {
		if f.keys != nil {
			t.opts.Memory.add(-f.keys.bytes())
		}
	}
}

// forgetNews gives back the memory of new files that are not, or no longer, among those of the
// table.
func (t *Table) forgetNews() {
	for _, f := range t.news {
		if f.keys != nil && t.files[f.path()] != f {
			t.opts.Memory.add(-f.keys.bytes())
		}
	}
}

// openParquet calls read with the batches of some columns of a file, in the order of its rows. pick
// chooses among the file's leaf columns.
func (t *Table) openParquet(
	ctx context.Context, path string, pick func(id int, name string) bool, read func(arrow.RecordBatch) error,
) error {
	fs, err := t.tbl.FS(ctx)
	if err != nil {
		return err
	}
	in, err := fs.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	p, err := file.NewParquetReader(in)
	if err != nil {
		return err
	}
	defer p.Close()
	var columns []int
	schema := p.MetaData().Schema
	for i := range schema.NumColumns() {
		if c := schema.Column(i); pick(int(c.SchemaNode().FieldID()), c.Path()) {
			columns = append(columns, i)
		}
	}
	r, err := pqarrow.NewFileReader(p, pqarrow.ArrowReadProperties{BatchSize: 64 << 10}, memory.DefaultAllocator)
	if err != nil {
		return err
	}
	batches, err := r.GetRecordReader(ctx, columns, nil)
	if err != nil {
		return err
	}
	defer batches.Release()
	for batches.Next() {
		if err := read(batches.RecordBatch()); err != nil {
			return err
		}
	}
	return batches.Err()
}

// readKeys reads the keys of a data file.
func (t *Table) readKeys(ctx context.Context, k *keyer, f *dataFile) (*keyList, error) {
	df := f.task.File
	if df.FileFormat() != iceberg.ParquetFile {
		return nil, fmt.Errorf("file %s is %s, but the sink can only find rows in Parquet files: rewrite it, or set deletes=equality", df.FilePath(), df.FileFormat())
	}
	l := &keyList{lo: make([]uint64, 0, df.Count())}
	if !k.exact {
		l.hi = make([]uint64, 0, df.Count())
	}
	names := make([]string, len(k.fields)) // in this file
	err := t.openParquet(ctx, df.FilePath(), func(id int, name string) bool {
		at := slices.IndexFunc(k.fields, func(c iceberg.NestedField) bool { return c.ID == id || id < 0 && c.Name == name })
		if at >= 0 {
			names[at] = name
		}
		return at >= 0
	}, func(b arrow.RecordBatch) error {
		columns := make([]arrow.Array, len(names))
		for i, name := range names {
			at := b.Schema().FieldIndices(name)
			if name == "" || len(at) == 0 {
				return fmt.Errorf("the file lacks column %q of the primary key", k.fields[i].Name)
			}
			columns[i] = b.Column(at[0])
		}
		return k.ofColumns(l, columns, int(b.NumRows()))
	})
	if err == nil && int64(len(l.lo)) != df.Count() {
		err = fmt.Errorf("the file has %d rows, but the table's metadata says %d", len(l.lo), df.Count())
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the keys of %s: %w", df.FilePath(), err)
	}
	return l, nil
}

// readPositions marks the rows that a position delete file names.
func (t *Table) readPositions(ctx context.Context, d iceberg.DataFile) error {
	return t.openParquet(ctx, d.FilePath(), func(_ int, name string) bool {
		return name == "file_path" || name == "pos"
	}, func(b arrow.RecordBatch) error {
		var f *dataFile
		at, ok := b.Column(b.Schema().FieldIndices("pos")[0]).(*array.Int64)
		if !ok {
			return fmt.Errorf("%s is not a position delete file", d.FilePath())
		}
		paths := b.Column(b.Schema().FieldIndices("file_path")[0])
		for i := range int(b.NumRows()) {
			path := paths.ValueStr(i)
			if f == nil || f.path() != path {
				if f = t.files[path]; f == nil {
					continue
				}
			}
			if f.dead == nil {
				f.dead = dv.NewRoaringPositionBitmap()
			}
			f.dead.Set(uint64(at.Value(i)))
		}
		return nil
	})
}

// hits are rows of a file that are old.
type hits struct {
	f  *dataFile
	at []int64
}

// find returns the old rows of the changed keys, in committed and in new files.
func (t *Table) find(ctx context.Context, news []*dataFile) ([]hits, error) {
	if len(t.changed) == 0 || t.keyer == nil {
		return nil, nil
	}
	filter := newFilter(t.keyer, t.changed)
	var all []*dataFile
	for _, f := range news {
		if f.upTo < t.segments {
			all = append(all, f)
		}
	}
	for _, f := range t.files {
		if t.finds() && filter.mayHave(t.keyer, f.task.File) {
			all = append(all, f)
		}
	}
	found := make([]hits, len(all))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0) + 1)
	for i, f := range all {
		if f.keys == nil {
			g.Go(func() (err error) {
				k := *t.keyer
				k.buf = nil // it belongs to one goroutine
				keys, err := t.readKeys(ctx, &k, f)
				if err != nil {
					return err
				}
				if t.opts.Memory.take(keys.bytes()) {
					f.keys = keys
				}
				found[i] = hits{f, f.old(keys, t.changed, filter)}
				return nil
			})
			continue
		}
		found[i] = hits{f, f.old(f.keys, t.changed, filter)}
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(found, func(h hits) bool { return len(h.at) == 0 }), nil
}

// old returns the rows whose keys have changed after they were written, less those that are deleted
// already.
func (f *dataFile) old(keys *keyList, changed map[Key]change, filter *filter) (at []int64) {
	for i := range keys.lo {
		key := keys.at(i)
		if !filter.has(key) {
			continue
		}
		if c, ok := changed[key]; ok && c.segment > f.upTo && (f.dead == nil || !f.dead.Contains(uint64(i))) {
			at = append(at, int64(i))
		}
	}
	return at
}
