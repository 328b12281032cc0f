package snapshot

import (
	"context"
	"errors"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// ScriptReader is a Conn that can read several tables without a round trip for each.
type ScriptReader[T any] interface {
	// ReadScript passes the rows of each read to out, in the order of the reads. It may leave reads out.
	// A statement that the server refuses is no error.
	ReadScript(ctx context.Context, reads []TableRead[T], out *ScriptRows) error
}

// TableRead selects at most Limit rows of a span, in any order.
type TableRead[T any] struct {
	Of    T
	Span  Span
	Limit int
}

// ErrScriptFull is the error of ScriptRows.Add when the batch has reached its limit.
var ErrScriptFull = errors.New("the tables have too many bytes for one read")

// ScriptRows collects the rows of a script in one batch, because a batch for each small table would be
// mostly empty.
type ScriptRows struct {
	batch    *cdc.Batch
	bytesMax int
	// first is the index of the present table's first record.
	first       int
	isDiscarded bool
	// complete has the records of each complete read, by its index.
	complete map[int][]record.Record
}

// Add has decode append a row of the present table to the batch. An error of decode only discards that
// table. After an error of Add, the script must end.
func (s *ScriptRows) Add(decode func(*cdc.Batch) error) error {
	if s.batch.Size > s.bytesMax {
		return ErrScriptFull
	}
	s.isDiscarded = s.isDiscarded || decode(s.batch) != nil
	return nil
}

// Keep ends the present table. Its rows are the complete result of a read.
func (s *ScriptRows) Keep(read int) {
	if end := len(s.batch.Records); !s.isDiscarded {
		s.complete[read] = s.batch.Records[s.first:end:end]
	}
	s.Discard()
}

// Discard ends the present table without a result.
func (s *ScriptRows) Discard() {
	s.first, s.isDiscarded = len(s.batch.Records), false
}

// ReadFirstRows implements contract.FirstRowsReader.
func (r *RowReader[K, P, T]) ReadFirstRows(ctx context.Context, list []contract.Selection, bytesMax int,
	each func(at int, records []record.Record),
) (bytes int, err error) {
	// The batch is never released, because the caller keeps the records.
	out := &ScriptRows{batch: cdc.NewBatch(), bytesMax: bytesMax, complete: map[int][]record.Record{}}
	err = r.withConn(ctx, func(c Conn[K, P, T]) error {
		script, ok := c.(ScriptReader[T])
		if !ok {
			return nil
		}
		if err := r.lookUpAll(ctx, c, list); err != nil {
			return err
		}
		var reads []TableRead[T]
		var places []int
		for at, s := range list {
			if t := r.tables[r.Named(s.Schema, s.Table)]; t != nil {
				reads = append(reads, TableRead[T]{Of: t.Of, Span: Span{Where: s.Where}, Limit: s.BatchRows})
				places = append(places, at)
			}
		}
		err := script.ReadScript(ctx, reads, out)
		for read, records := range out.complete {
			at := places[read]
			t := r.tables[r.Named(list[at].Schema, list[at].Table)]
			if extend, err := r.extenderOf(t); err == nil { // ReadRows reports the error
				extend(out.batch, records)
				each(at, records)
			}
		}
		return err
	})
	return out.batch.Size, err
}

// lookUpAll caches the definitions of the selected tables. It skips a table whose lookup fails.
func (r *RowReader[K, P, T]) lookUpAll(ctx context.Context, c Conn[K, P, T], list []contract.Selection) error {
	var ids []K
	isListed := map[K]bool{}
	for _, s := range list {
		if id := r.Named(s.Schema, s.Table); r.tables[id] == nil && !isListed[id] {
			ids, isListed[id] = append(ids, id), true
		}
	}
	if p, ok := c.(Preloader[K]); ok && len(ids) > 0 {
		if err := p.Preload(ctx, ids); err != nil {
			return err
		}
	}
	for _, id := range ids {
		if t, err := c.Table(ctx, id, false); err == nil && t != nil {
			r.remember(id, t)
		}
	}
	return ctx.Err()
}
