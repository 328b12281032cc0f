package cdc

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// A stream sends a batch as soon as the log has no more changes. While the worker calls a function,
// several small batches therefore queue up, and each would wait for the calls of all earlier ones.

// Only batches below these limits are merged.
const mergeRecordsMax, mergeBytesMax = 64, 64 << 10

// mergeWaiting adds the small batches that are ready in a channel to a small batch. It returns the
// first batch that it has received but could not add, or nil.
func mergeWaiting(b *connectors.Batch, waiting <-chan *connectors.Batch, rowsMax int) (rest *connectors.Batch) {
	for len(waiting) > 0 && isMergeable(b) {
		next := <-waiting
		if !isMergeable(next) || len(b.Records)+len(next.Records) > rowsMax {
			return next
		}
		b.Records, b.Offset = slices.Concat(b.Records, next.Records), next.Offset
		b.Release = both(b.Release, next.Release)
	}
	return nil
}

// isMergeable reports whether a batch has only a few whole transactions from the log, and an offset.
func isMergeable(b *connectors.Batch) bool {
	hasCallbacks := b.Durable != nil || b.Written != nil
	hasExtras := hasCallbacks || b.Drained || len(b.Notes)+len(b.State)+len(b.Offsets) > 0
	isWhole := !b.Within && b.Offset.Partition != nil
	if hasExtras || !isWhole || len(b.Records) >= mergeRecordsMax {
		return false
	}
	size := 0
	for i := range b.Records {
		if b.Records[i].Value == nil { // a tombstone
			continue
		}
		c, isChange := b.Records[i].Value.(*record.ChangeEvent)
		if !isChange || c.Source.Snapshot || len(c.Before)+len(c.After) == 0 {
			return false
		}
		size += rowBytes(c.Before) + rowBytes(c.After)
	}
	return len(b.Records) > 0 && size < mergeBytesMax
}

func rowBytes(row record.Row) (n int) {
	for i := range row {
		n += len(row[i].B)
	}
	return n
}

// both returns a function that calls two functions, each of which may be nil.
func both(first, second func()) func() {
	return func() {
		if first != nil {
			first()
		}
		if second != nil {
			second()
		}
	}
}
