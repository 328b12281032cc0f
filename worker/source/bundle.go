package source

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/delay"
)

// bundle is a batch of the task as messages, whose keys and values lie in the blocks, and the place after it.
type bundle struct {
	blocks [][]byte
	msgs   []kafka.Message
	marks  int // commit marks and entries of the state among msgs, which do not count as records
	bytes  int
	newest int64
	offset connectors.Offset
	more   []connectors.Offset // further offsets
	notes  []connectors.Offset
	done   func()   // to be called once the bundle is committed; nil: nobody waits for that
	within bool     // it ends within a transaction of the source's
	topics []string // of the messages; neighbours mostly share one
	weight int64    // of the budget
	// positions has kafka.Fetched.LogPosition by the index in msgs, up to the last one that is set.
	positions []uint64
	// changes has the commit times of the batch's changes.
	changes delay.Changes
	// sampled counts the traces that the batch has started.
	sampled int
}

// write lets f append to memory of the bundle, and returns what f has appended.
func (l *loop) write(b *bundle, f func(dst []byte) ([]byte, bool, error)) ([]byte, bool, error) {
	if n := len(b.blocks); n == 0 || cap(b.blocks[n-1])-len(b.blocks[n-1]) < blockSize/64 {
		var block []byte
		select {
		case block = <-l.blocks:
		default:
			block = make([]byte, 0, blockSize)
		}
		b.blocks = append(b.blocks, block)
	}
	block := &b.blocks[len(b.blocks)-1]
	free := (*block)[len(*block):]
	out, ok, err := f(free)
	if len(out) <= cap(free) { // else append has moved it elsewhere
		*block = (*block)[:len(*block)+len(out)]
	}
	return slices.Clip(out), ok, err
}

// hasRoomFor reports whether two bundles are small enough to be sent in one request. A busy stream
// makes a bundle of each transaction, and a broker answers a producer's requests one by one.
func (b *bundle) hasRoomFor(next *bundle) bool {
	return b.bytes+next.bytes <= blockSize && len(b.blocks)+len(next.blocks) <= bundlesMax
}

// merge moves the messages of next, with their memory and budget, to the end of b. It returns b.
func (l *loop) merge(b, next *bundle) *bundle {
	b.msgs, b.blocks = append(b.msgs, next.msgs...), append(b.blocks, next.blocks...)
	b.bytes, b.weight = b.bytes+next.bytes, b.weight+next.weight
	clear(next.blocks)
	next.blocks, next.weight = next.blocks[:0], 0
	l.free(next)
	return b
}

// send sends a bundle, and frees its memory for another one.
func (l *loop) send(ctx context.Context, b *bundle) error {
	if err := l.mayWrite(); err != nil {
		return err
	}
	if err := l.producer.Send(ctx, b.msgs); err != nil {
		return tooLarge(err)
	}
	l.free(b)
	return nil
}

// free returns the memory of a sent bundle for reuse.
func (l *loop) free(b *bundle) {
	l.budget.Release(b.weight)
	for _, block := range b.blocks {
		select {
		case l.blocks <- block[:0]:
		default:
		}
	}
	clear(b.blocks)
	clear(b.msgs)
	b.blocks, b.msgs = b.blocks[:0], b.msgs[:0]
	select {
	case l.bundles <- b:
	default:
	}
}
