package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// RowReader implements contract.RowReader with the connections of a snapshot.
type RowReader[K Name, P, T any] struct {
	Dial      func(context.Context) (Conn[K, P, T], error)
	Named     func(schema, table string) K
	Extension cdc.Extension

	// idle has more than one connection only after a read within the read of a table without a key.
	idle   []Conn[K, P, T]
	tables map[K]*Table[T]
}

// Close implements contract.RowReader.
func (r *RowReader[K, P, T]) Close() {
	for _, c := range r.idle {
		c.Close()
	}
	r.idle = nil
}

// withConn calls use with a connection. After an error, the connection may hold a part of a result.
func (r *RowReader[K, P, T]) withConn(ctx context.Context, use func(Conn[K, P, T]) error) (err error) {
	var c Conn[K, P, T]
	if n := len(r.idle); n > 0 {
		c, r.idle = r.idle[n-1], r.idle[:n-1]
	} else if c, err = r.Dial(ctx); err != nil {
		return err
	}
	if err := use(c); err != nil {
		c.Close()
		return err
	}
	r.idle = append(r.idle, c)
	return nil
}

func (r *RowReader[K, P, T]) lookUp(ctx context.Context, id K) (t *Table[T], err error) {
	if t = r.tables[id]; t != nil {
		return t, nil
	}
	if err := r.withConn(ctx, func(c Conn[K, P, T]) (err error) {
		t, err = c.Table(ctx, id, false)
		return err
	}); err != nil {
		return nil, err
	}
	if t == nil {
		return nil, fmt.Errorf("the source has no table %s", id)
	}
	r.remember(id, t)
	return t, nil
}

func (r *RowReader[K, P, T]) remember(id K, t *Table[T]) {
	if r.tables == nil {
		r.tables = map[K]*Table[T]{}
	}
	r.tables[id] = t
}

// extenderOf returns a function that adds the connector's own columns to the next records of one read.
func (r *RowReader[K, P, T]) extenderOf(t *Table[T]) (func(*cdc.Batch, []record.Record), error) {
	extended, err := r.Extension.Table(t.Shape)
	var number int64
	return func(b *cdc.Batch, records []record.Record) {
		for i := 0; extended != t.Shape && i < len(records); i++ {
			added := shardOf(r.Extension, b, &records[i])
			number++
			if r.Extension.Numbered(t.Shape) {
				added = append(added, record.Int(number))
			}
			addColumns(b, &records[i], extended, added)
		}
	}, err
}

// ReadRows implements contract.RowReader.
func (r *RowReader[K, P, T]) ReadRows(ctx context.Context, s contract.Selection, each func([]record.Record) error,
) error {
	t, err := r.lookUp(ctx, r.Named(s.Schema, s.Table))
	if err != nil {
		return err
	}
	extend, err := r.extenderOf(t)
	if err != nil {
		return err
	}
	pass := func(b *cdc.Batch) error {
		defer b.Release()
		extend(b, b.Records)
		for records := range slices.Chunk(b.Records, s.BatchRows) {
			if err := each(records); err != nil {
				return err
			}
		}
		return nil
	}
	if t.Key == 0 {
		return r.readKeyless(ctx, t.Of, s, pass)
	}
	return r.readSpans(ctx, t.Of, s, pass)
}

// readSpans reads a table with a statement for each batch. pass releases the batch.
func (r *RowReader[K, P, T]) readSpans(ctx context.Context, t T, s contract.Selection, pass func(*cdc.Batch) error,
) error {
	var at P
	for sp := (Span{Where: s.Where, limit: s.BatchRows}); ; sp.Lo, sp.Hi = sp.Hi, nil {
		b := cdc.NewBatch()
		var last []string
		err := r.withConn(ctx, func(c Conn[K, P, T]) (err error) {
			if sp.Hi, err = c.Bound(ctx, t, sp, s.BatchRows); err == nil {
				last, err = fill(ctx, c, t, sp, at, b, s.BatchRows)
			}
			return err
		})
		if errors.Is(err, errCut) {
			sp.Hi = last
		} else if err != nil {
			return err
		}
		if err := pass(b); err != nil || sp.Hi == nil {
			return err
		}
	}
}

// readKeyless reads a table in one statement. pass releases the batch.
func (r *RowReader[K, P, T]) readKeyless(ctx context.Context, t T, s contract.Selection, pass func(*cdc.Batch) error,
) error {
	var at P
	b := cdc.NewBatch()
	if err := r.withConn(ctx, func(c Conn[K, P, T]) error {
		_, err := c.Rows(ctx, t, Span{Where: s.Where}, at, func() (_ *cdc.Batch, err error) {
			if len(b.Records) >= s.BatchRows || b.Size >= ChunkBytes {
				err, b = pass(b), cdc.NewBatch()
			}
			return b, err
		})
		return err
	}); err != nil {
		return err
	}
	return pass(b)
}
