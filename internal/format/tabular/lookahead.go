package tabular

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/notation"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// scanRecordsMax and scanTimeMax bound the search for an unambiguous value in a file.
	scanRecordsMax = 1_000_000
	scanTimeMax    = time.Minute
	// talliedFilesMax bounds the files whose tallies stay in memory.
	talliedFilesMax = 64
	// fullBatchMin tells a large JSON array in one line from a replaced file with one row.
	fullBatchMin = 100
)

// lookahead finds evidence outside a batch. Its methods do nothing for nil. catalog.mu is held.
type lookahead struct {
	task  *task
	files map[string]*fileTally
	// first has the source's first records, once they were needed.
	first *deliveries
}

// fileTally has the forms of the known part of a file.
type fileTally struct {
	columns map[string]tally
	scanned bool
	// nextLine is the lowest line with which the same version of the file can continue.
	nextLine int64
}

// recall adds the evidence of its file's earlier batches to a delivery.
func (a *lookahead) recall(d *delivery) {
	if a == nil || d.file == "" {
		return
	}
	f := a.files[d.file]
	if f == nil || d.first.Offset < f.nextLine {
		if a.files == nil || len(a.files) >= talliedFilesMax {
			a.files = map[string]*fileTally{}
		}
		f = &fileTally{columns: map[string]tally{}}
		a.files[d.file] = f
	}
	for _, c := range d.columns {
		c.tally = c.with(f.columns[c.name])
	}
}

func (a *lookahead) remember(d *delivery) {
	if a == nil || d.file == "" {
		return
	}
	f := a.files[d.file]
	f.add(d)
	f.nextLine = d.last.Offset
	if d.count < fullBatchMin {
		f.nextLine++
	}
}

func (f *fileTally) add(d *delivery) {
	for _, c := range d.columns {
		if _, known := f.columns[c.name]; known || len(f.columns) < columnsMax {
			f.columns[c.name] = c.with(f.columns[c.name])
		}
	}
}

// scanFile adds the evidence of its whole file to a delivery.
//
//nolint:contextcheck,nolintlint // The read has its own deadline, because it outlasts a poll.
func (a *lookahead) scanFile(d *delivery) error {
	if a == nil || d.file == "" || a.files[d.file].scanned {
		return nil
	}
	scanner, ok := a.task.plugin.NewSource().(contract.FileScanner)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), scanTimeMax)
	defer cancel()
	f, count := a.files[d.file], 0
	err := scanner.ScanFile(ctx, a.task.tc.Config, d.file, func(records []record.Record) bool {
		part := deliveries{catalog: a.task.catalog}
		part.addRecords(records)
		for _, more := range part.list {
			f.add(more)
		}
		count += len(records)
		return count < scanRecordsMax
	})
	if err != nil && ctx.Err() == nil && !errors.Is(err, fs.ErrNotExist) {
		return connectors.Retriable(fmt.Errorf("cannot read ahead in file %s: %w", d.file, err))
	}
	f.scanned = true
	a.recall(d)
	return nil
}

// sampled returns the conventions that the plan's sample shows for deliveries like d.
//
//nolint:contextcheck,nolintlint // The read has its own deadline, because it outlasts a poll.
func (a *lookahead) sampled(d *delivery) (shown notation.Reading, _ error) {
	if a == nil || d.file == "" && !a.task.rereads {
		return 0, nil
	}
	if a.first == nil {
		records, err := a.task.firstRecords(context.Background())
		if err != nil {
			return 0, connectors.Retriable(fmt.Errorf("cannot read the first records again: %w", err))
		}
		a.setSample(records)
	}
	for _, other := range a.first.list {
		for _, c := range other.columns {
			if other.id == d.id && other.separator == d.separator {
				shown |= other.proves(c)
			}
		}
	}
	return shown, nil
}

func (a *lookahead) setSample(records []record.Record) {
	a.first = &deliveries{catalog: a.task.catalog}
	a.first.addRecords(records)
}
