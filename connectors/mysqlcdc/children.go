package mysqlcdc

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
)

// childWriter emits the rows that cascades change. It belongs to the stream's goroutine.
type childWriter struct {
	s *stream
	// source is that of the parent's change.
	source record.Source
	// shapes has one shape for each epoch of a table, because converters cache their work by shape.
	shapes map[tableID]childShape
	// conn is closed every second. readers are its lookups for the transaction at lookedUp.
	conn     *snapshotConn
	readers  map[tableID]*childReader
	lookedUp logPos
}

type childShape struct {
	*shape
	epoch uint64
}

// childReader reads a table that may have got more columns since the stream's position.
type childReader struct {
	*reader
	// columns has the present place of each column of the stream's shape.
	columns []int
}

var _ snapshot.CascadeWriter[tableID] = (*childWriter)(nil)

// childShapesMax bounds the shapes of a server that keeps creating tables.
const childShapesMax = 10000

// ChildShape implements snapshot.CascadeWriter.
func (w *childWriter) ChildShape(id tableID) *record.Table {
	s, sh := w.s, w.shapes[id]
	if sh.shape == nil || sh.epoch != s.Epoch(id) {
		if len(w.shapes) == 0 || len(w.shapes) >= childShapesMax {
			w.shapes = map[tableID]childShape{}
		}
		sh = childShape{s.knownShape(id), s.Epoch(id)}
		w.shapes[id] = sh
	}
	if sh.shape == nil || !s.set.filter.table(id) || !s.admits(sh.shape) {
		return nil
	}
	return sh.table
}

// WriteChild implements snapshot.CascadeWriter.
func (w *childWriter) WriteChild(ctx context.Context, id tableID, before, after record.Row) error {
	s, op := w.s, record.OpUpdate
	if after == nil {
		op = record.OpDelete
	}
	s.snap.Told(id)
	s.emitRow(w.shapes[id].shape, op, before, after, &w.source)
	s.batch.Size += cdc.EventBytes + 2*len(before)*cdc.DatumBytes
	for i := range before {
		s.batch.Size += len(before[i].B)
	}
	if len(s.batch.Records) < s.set.BatchRows && s.batch.Size < batchBytes {
		return nil
	}
	return s.Flush(ctx, false)
}

// ReadChildren implements snapshot.CascadeWriter.
func (w *childWriter) ReadChildren(ctx context.Context, id tableID, keys []record.Row) (rows []record.Row, err error) {
	defer func() {
		if err != nil {
			w.close()
		}
	}()
	r, err := w.lookUp(ctx, id)
	if err != nil {
		return nil, err
	}
	logged, alternatives := w.shapes[id].table, make([]string, len(keys))
	for i, row := range keys {
		var equal []string
		for _, at := range logged.Key {
			equal = append(equal, quoteName(logged.Columns[at].Name)+"="+literalOf(&logged.Columns[at], row[at]))
		}
		alternatives[i] = strings.Join(equal, " AND ")
	}
	at, err := w.conn.See(ctx, w.s.Emitted())
	if err != nil {
		return nil, err
	}
	b := cdc.NewBatch()
	defer b.Release()
	span := snapshot.Span{Where: strings.Join(alternatives, " OR ")}
	_, err = w.conn.Rows(ctx, r.reader, span, at, func() (*cdc.Batch, error) { return b, nil })
	for _, read := range b.Records {
		row := make(record.Row, len(r.columns))
		for i, at := range r.columns {
			row[i] = read.Value.(*record.ChangeEvent).After[at]
		}
		rows = append(rows, cloneRow(row))
	}
	return rows, err
}

func (w *childWriter) connect(ctx context.Context) error {
	if w.conn != nil {
		return nil
	}
	// Without a snapshot, its lookups do not wait for the stream's goroutine.
	detached := &stream{set: w.s.set, server: w.s.server, schema: &schema{envelope: w.s.schema.envelope}}
	c, err := detached.snapshotConn(ctx)
	if err == nil {
		w.conn = c.(*snapshotConn)
	}
	return err
}

// readForeignKeys returns a table's present foreign keys.
func (w *childWriter) readForeignKeys(ctx context.Context, id tableID) ([]connectors.ForeignKey, error) {
	if err := w.connect(ctx); err != nil {
		return nil, err
	}
	declared, err := w.conn.showCreate(ctx, id)
	if err != nil {
		w.close()
		return nil, err
	}
	return parseDefinition(declared, id.db).ForeignKeys, nil
}

// lookUp returns the reader of a table that still has the columns of the stream's position.
func (w *childWriter) lookUp(ctx context.Context, id tableID) (*childReader, error) {
	s := w.s
	if err := w.connect(ctx); err != nil {
		return nil, err
	}
	if w.readers == nil || w.lookedUp != s.txnStart {
		w.readers, w.lookedUp = map[tableID]*childReader{}, s.txnStart
	}
	if r := w.readers[id]; r != nil {
		return r, nil
	}
	t, err := w.conn.Table(ctx, id, false)
	if t == nil {
		return nil, cmp.Or(err, snapshot.ErrChanged)
	}
	r, logged := &childReader{reader: t.Of}, w.shapes[id].table
	for _, c := range logged.Columns {
		at := cdc.ColumnIndex(t.Shape, c.Name)
		if at < 0 || !holdsSameValues(t.Shape.Columns[at], c) {
			return nil, snapshot.ErrChanged
		}
		r.columns = append(r.columns, at)
	}
	if !slices.EqualFunc(t.Shape.Key, logged.Key, func(now, then int) bool { return now == r.columns[then] }) {
		return nil, snapshot.ErrChanged
	}
	w.readers[id] = r
	return r, nil
}

// holdsSameValues compares a column from the catalog, which has no display width, with one from the
// log.
func holdsSameValues(present, logged record.Column) bool {
	return present.Family == logged.Family && present.Unsigned == logged.Unsigned &&
		(present.Length == 0 || present.Length == logged.Length) && present.Scale == logged.Scale &&
		present.Nullable == logged.Nullable && slices.Equal(present.Values, logged.Values)
}

func (w *childWriter) close() {
	if w.conn != nil {
		w.conn.close()
	}
	w.conn, w.readers = nil, nil
}

// cloneRow returns a row that outlives its batch.
func cloneRow(row record.Row) record.Row {
	row = slices.Clone(row)
	for i := range row {
		row[i].B = bytes.Clone(row[i].B)
	}
	return row
}
