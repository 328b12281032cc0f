package lake

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"
)

// ErrLost says that changes are lost which the table had taken but not committed: they must be read
// again.
var ErrLost = errors.New("uncommitted changes are lost")

// stream writes segments that follow each other to data files, while more is gathered. Each key has
// at most one row in it: a segment that changes such a row begins a new stream.
type stream struct {
	first, last uint32 // segments
	in          chan arrow.RecordBatch
	cancel      context.CancelFunc
	done        chan struct{} // closed when the rest is set
	files       []iceberg.DataFile
	err         error
}

func (t *Table) openStream(first uint32) {
	// It outlives the call that begins it, and ends with closeStream or Close.
	ctx, cancel := context.WithCancel(context.Background())
	s := &stream{first: first, last: first, in: make(chan arrow.RecordBatch), cancel: cancel, done: make(chan struct{})}
	t.stream = s
	if len(t.news) == 0 {
		t.firstWrite = time.Now()
	}
	tbl, schema := t.tbl, t.arrow
	go func() {
		defer close(s.done)
		defer func() {
			if p := recover(); p != nil {
				s.err = fmt.Errorf("cannot write data files: %v", p)
			}
		}()
		batches := func(yield func(arrow.RecordBatch, error) bool) {
			for b := range s.in {
				if !yield(b, nil) {
					return
				}
			}
		}
		for df, err := range table.WriteRecords(ctx, tbl, schema, batches, writeOptions(tbl)...) {
			if err != nil {
				s.err = err
				return
			}
			s.files = append(s.files, df)
		}
	}()
}

func writeOptions(tbl *table.Table) []table.WriteRecordOption {
	o := []table.WriteRecordOption{table.WithRecordBatchBufferSize(1)}
	if spec := tbl.Spec(); !spec.IsUnpartitioned() {
		o = append(o, table.WithMaxWriteWorkers(1))
	}
	return o
}

// send hands over a batch. It waits while the writer is busy.
func (s *stream) send(ctx context.Context, b arrow.RecordBatch) error {
	select {
	case s.in <- b:
		return nil
	case <-ctx.Done():
		b.Release()
		return errors.Join(ErrLost, ctx.Err())
	case <-s.done:
		b.Release()
		return errors.Join(ErrLost, s.err)
	}
}

// closeStream finishes the files.
func (t *Table) closeStream(ctx context.Context) error {
	s := t.stream
	if s == nil {
		return nil
	}
	t.stream = nil
	defer s.cancel()
	close(s.in)
	select {
	case <-s.done:
	case <-ctx.Done():
		return errors.Join(ErrLost, ctx.Err())
	}
	if s.err != nil {
		return fmt.Errorf("cannot write data files of table %s: %w", t.name, errors.Join(ErrLost, s.err))
	}
	for _, df := range s.files {
		t.news = append(t.news, newFile(df, s.last))
	}
	return nil
}

// drop ends the stream without its files.
func (s *stream) drop() {
	s.cancel()
	close(s.in)
	<-s.done
}
