package lake

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"uuid"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"
	"github.com/apache/iceberg-go/table/dv"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors/record"
)

// commitStager puts a table's pending changes into the transaction of one attempt to commit.
type commitStager struct {
	*Table
	txn *table.Transaction
	// summary has the properties of the new snapshot.
	summary iceberg.Properties
}

// stageDelta puts the new files and the deletes of old rows into a transaction. after is to be
// called when it is committed. It is nil if there is nothing to commit.
func (t commitStager) stageDelta(ctx context.Context, found []hits) (after func(), err error) {
	hasVectors := t.tbl.Metadata().Version() >= 3
	writer := deleteWriter{tbl: t.tbl, fs: t.fs, moved: t.opts.Moved}
	if t.emptied {
		if !hasVectors {
			return t.stageRewrite(ctx, found)
		}
		all, err := t.allRows(ctx)
		if err != nil {
			return nil, err
		}
		found = append(all, slices.DeleteFunc(found, func(h hits) bool { return h.f.upTo == 0 })...)
	}
	delta := t.txn.NewRowDelta(t.summary)
	some := false
	for _, f := range t.news {
		delta.AddRows(f.task.File)
		some = true
	}
	var vectors []iceberg.DataFile
	if len(found) > 0 {
		some = true
		if hasVectors {
			if vectors, err = writer.writeVectors(ctx, found); err != nil {
				return nil, err
			}
			delta.AddDeletes(vectors...)
			for _, h := range found {
				if h.f.vector != nil {
					delta.RemoveDeletes(h.f.vector)
				}
			}
		} else {
			files, err := writer.writePositions(ctx, found)
			if err != nil {
				return nil, err
			}
			delta.AddDeletes(files...)
		}
	}
	if t.old != nil && t.head != 0 {
		files, err := t.txn.WriteEqualityDeletes(ctx, t.old.ids, t.old.all())
		if err != nil {
			return nil, fmt.Errorf("cannot write equality deletes: %w", err)
		}
		delta.AddDeletes(files...)
		some = true
	}
	if !some {
		return nil, nil
	}
	if err := delta.Commit(ctx); err != nil {
		return nil, err
	}
	return func() {
		for _, f := range t.news {
			f.upTo = 0
			if t.finds() {
				t.files[f.path()] = f
			}
		}
		for i, h := range found {
			if h.f.dead == nil {
				h.f.dead = dv.NewRoaringPositionBitmap()
			}
			for _, at := range h.at {
				h.f.dead.Set(uint64(at))
			}
			if vectors != nil {
				h.f.vector = vectors[i]
				h.f.task.DeletionVectorFiles = []iceberg.DataFile{vectors[i]}
			}
		}
	}, nil
}

// allRows returns all rows of the committed files.
func (t commitStager) allRows(ctx context.Context) ([]hits, error) {
	if !t.finds() && t.head != 0 {
		if err := t.plan(ctx); err != nil {
			return nil, err
		}
	}
	var out []hits
	for _, f := range t.files {
		h := hits{f: f}
		for i := range f.task.File.Count() {
			if f.dead == nil || !f.dead.Contains(uint64(i)) {
				h.at = append(h.at, i)
			}
		}
		if len(h.at) > 0 {
			out = append(out, h)
		}
	}
	return out, nil
}

// deleteWriter writes the files that mark old rows as deleted: deletion vectors, or position deletes.
type deleteWriter struct {
	tbl   *table.Table
	fs    table.FSysF
	moved func()
}

// writeFS returns the table's store.
func (dw deleteWriter) writeFS(ctx context.Context) (io.WriteFileIO, table.LocationProvider, error) {
	fs, err := dw.fs(ctx)
	if err != nil {
		return nil, nil, err
	}
	w, ok := fs.(io.WriteFileIO)
	if !ok {
		return nil, nil, table.ErrWriteIORequired
	}
	place, err := dw.tbl.LocationProvider()
	return w, place, err
}

// writeVectors writes a deletion vector for each file. Each is a file of its own: DuckDB 1.5 reads
// wrong rows where several share one.
func (dw deleteWriter) writeVectors(ctx context.Context, found []hits) ([]iceberg.DataFile, error) {
	fs, place, err := dw.writeFS(ctx)
	if err != nil {
		return nil, err
	}
	meta := dw.tbl.Metadata()
	out := make([]iceberg.DataFile, len(found))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for i, h := range found {
		g.Go(func() error {
			w := dv.NewDVWriter(fs, func(id int32) *iceberg.PartitionSpec { return meta.PartitionSpecByID(int(id)) })
			df := h.f.task.File
			if h.f.dead != nil {
				w.Load(df.FilePath(), h.f.dead, df.SpecID(), df.Partition())
			}
			if err := w.Add(df.FilePath(), h.at, df.SpecID(), df.Partition()); err != nil {
				return err
			}
			files, err := w.Flush(ctx, place.NewDataLocation(uuid.New().String()+"-deletes.puffin"))
			if err != nil {
				return fmt.Errorf("cannot write a deletion vector (a store that refuses .puffin files needs tables with format.version=2): %w", err)
			}
			out[i] = files[0]
			dw.moved()
			return nil
		})
	}
	return out, g.Wait()
}

// writePositions writes a position delete file for each partition.
func (dw deleteWriter) writePositions(ctx context.Context, found []hits) ([]iceberg.DataFile, error) {
	fs, place, err := dw.writeFS(ctx)
	if err != nil {
		return nil, err
	}
	partition := func(h hits) string { return fmt.Sprint(h.f.task.File.SpecID(), h.f.task.File.Partition()) }
	slices.SortFunc(found, func(a, b hits) int {
		return cmpStrings(partition(a), partition(b), a.f.path(), b.f.path())
	})
	var out []iceberg.DataFile
	for len(found) > 0 {
		n := 1
		for n < len(found) && partition(found[n]) == partition(found[0]) {
			n++
		}
		df, err := dw.writePositionFile(fs, place.NewDataLocation(uuid.New().String()+"-deletes.parquet"), found[:n])
		if err != nil {
			return nil, fmt.Errorf("cannot write a position delete file: %w", err)
		}
		out, found = append(out, df), found[n:]
		dw.moved()
	}
	return out, nil
}

func cmpStrings(pairs ...string) int {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i] != pairs[i+1] {
			if pairs[i] < pairs[i+1] {
				return -1
			}
			return 1
		}
	}
	return 0
}

func (dw deleteWriter) writePositionFile(
	fs io.WriteFileIO, path string, found []hits,
) (df iceberg.DataFile, err error) {
	schema, err := table.SchemaToArrowSchema(iceberg.PositionalDeleteSchema, nil, true, false)
	if err != nil {
		return nil, err
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	paths, at, rows := b.Field(0).(*array.StringBuilder), b.Field(1).(*array.Int64Builder), int64(0)
	for _, h := range found {
		for _, pos := range h.at {
			paths.Append(h.f.path())
			at.Append(pos)
		}
		rows += int64(len(h.at))
	}
	batch := b.NewRecordBatch()
	defer batch.Release()
	out, err := fs.Create(path)
	if err != nil {
		return nil, err
	}
	count := &counter{w: out}
	w, err := pqarrow.NewFileWriter(
		schema, count, parquet.NewWriterProperties(
			parquet.WithCompression(compress.Codecs.Zstd),
		), pqarrow.DefaultWriterProps(),
	)
	if err == nil {
		err = w.Write(batch)
		err = errors.Join(err, w.Close()) // closes count
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return nil, err
	}
	file := found[0].f.task.File
	spec := dw.tbl.Metadata().PartitionSpecByID(int(file.SpecID()))
	if spec == nil {
		return nil, fmt.Errorf("the table has no partition spec %d", file.SpecID())
	}
	builder, err := iceberg.NewDataFileBuilder(
		*spec, iceberg.EntryContentPosDeletes, path, iceberg.ParquetFile, file.Partition(), nil, nil, rows, count.n,
	)
	if err != nil {
		return nil, err
	}
	if len(found) == 1 {
		builder.ReferencedDataFile(file.FilePath())
	}
	return builder.Build(), nil
}

// counter counts what goes to a file. Its owner closes the file.
type counter struct {
	w io.FileWriter
	n int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// oldKeys are the changed keys themselves, for equality deletes.
type oldKeys struct {
	ids     []int
	at      []int
	b       *array.RecordBuilder
	put     []func(record.Datum)
	rows    int
	batches []arrow.RecordBatch
}

func (t *Table) newOldKeys() *oldKeys {
	o := &oldKeys{at: t.keyer.at}
	var fields []arrow.Field
	for i, at := range t.keyer.at {
		o.ids = append(o.ids, t.keyer.fields[i].ID)
		fields = append(fields, t.arrow.Field(at))
	}
	o.b = array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(fields, nil))
	for i := range fields {
		o.put = append(o.put, appender(o.b.Field(i)))
	}
	return o
}

func (o *oldKeys) add(row []record.Datum) {
	for i, at := range o.at {
		o.put[i](row[at])
	}
	if o.rows++; o.rows%(64<<10) == 0 {
		o.batches = append(o.batches, o.b.NewRecordBatch())
	}
}

// all returns the batches, as often as it is called.
func (o *oldKeys) all() iter.Seq2[arrow.RecordBatch, error] {
	if b := o.b.NewRecordBatch(); b.NumRows() > 0 {
		o.batches = append(o.batches, b)
	} else {
		b.Release()
	}
	return func(yield func(arrow.RecordBatch, error) bool) {
		for _, b := range o.batches {
			b.Retain()
			if !yield(b, nil) {
				return
			}
		}
	}
}

func (o *oldKeys) release() {
	if o == nil {
		return
	}
	o.b.Release()
	for _, b := range o.batches {
		b.Release()
	}
}

// checkEquality refuses tables in which equality deletes would miss rows.
func (t *Table) checkEquality(k *keyer) error {
	for _, f := range k.fields {
		switch f.Type.(type) {
		case iceberg.Float32Type, iceberg.Float64Type:
			return fmt.Errorf("deletes=equality does not support column %q of the primary key of table %s, which is a float: set deletes=positions", f.Name, t.name)
		}
	}
	spec := t.tbl.Spec()
	for _, p := range spec.Fields() {
		if !slices.ContainsFunc(k.fields, func(f iceberg.NestedField) bool { return f.ID == p.SourceID() }) {
			return fmt.Errorf("deletes=equality needs all partition columns in the primary key, but table %s is also partitioned by %s: set deletes=positions", t.name, p.Name)
		}
	}
	return nil
}
