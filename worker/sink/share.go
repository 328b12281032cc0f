package sink

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// The further tasks of a pipeline's sink are helpers (helper.go). They read ahead of task 0, and write
// the loaded rows of some blocks of offsets. Task 0 takes each block before it passes it, and writes the
// rows unless a helper has. So a helper can fail at any time. See decision 15.

// blockSize is the number of offsets in a block.
type blockSize int64

func (s blockSize) blockOf(offset int64) int32 { return int32(offset / int64(s)) }

// blockSizer is a loadSharer that needs larger blocks. A sink with steps gets one row in each
// message.
type blockSizer interface {
	BlockOffsets(hasSteps bool) int64
}

// blockSizeOf returns the same in all tasks of a sink.
func blockSizeOf(d runner.Deps, task connectors.SinkTask) blockSize {
	if sizer, ok := task.(blockSizer); ok {
		return blockSize(sizer.BlockOffsets(d.Config["transforms"] != ""))
	}
	return 64
}

// loadSharer is a sink whose target decides which task writes a block.
type loadSharer interface {
	// OfferLoad tells helpers that the target has all events before an offset. first is that offset's block.
	OfferLoad(ctx context.Context, tp connectors.TopicPartition, from int64, first int32) error
	// WithdrawLoad ends the offer, and returns when no helper can change a copy any more.
	WithdrawLoad(ctx context.Context, tp connectors.TopicPartition) error
	// TakeBlock keeps helpers away from a block, and reports whether one has written it. The sink then
	// gets a record without a value for each of these messages.
	TakeBlock(ctx context.Context, tp connectors.TopicPartition, block int32) (written bool, err error)

	// OfferedLoad returns the offset of the offer, or -1.
	OfferedLoad(ctx context.Context, tp connectors.TopicPartition) (int64, error)
	// WriteBlock writes the result of rows, unless task 0 has the block or the rows need its order.
	// version changes with each table event.
	WriteBlock(ctx context.Context, tp connectors.TopicPartition, block int32, version int64,
		rows func(offered int64) ([]record.Record, error)) (written bool, err error)
}

// sharing is task 0's side of a shared load.
type sharing struct {
	runner.Deps
	tables *catalog
	// sharer is nil if the sink has no helpers.
	sharer loadSharer
	tp     kafka.TopicPartition
	size   blockSize
	// offered is the offset of the present offer, or 0.
	offered int64
}

// helpedBlocks has the blocks whose loaded rows helpers have written.
type helpedBlocks struct {
	size    blockSize
	written map[int32]bool
}

func (h *helpedBlocks) has(m *kafka.Fetched) bool {
	return h != nil && h.written[h.size.blockOf(m.Offset)] && isLoaded(m)
}

// isLoaded reports whether a message has rows of a load, which no other load message replaces. That
// excludes repairs, and the results of joins and sums.
func isLoaded(m *kafka.Fetched) bool {
	has := func(key string) bool { return tableevent.Has(m.Headers, key) }
	return m.Value != nil && has(tableevent.SnapshotHeader) && !has(tableevent.OriginHeader) &&
		!has(connectors.ForHeader) && !has(deadletter.ReplayedHeader)
}

// beginSharing fences the helpers of an earlier task 0, also if this one has none.
func (s *sharing) beginSharing(
	ctx context.Context, task connectors.SinkTask, mine []kafka.TopicPartition, hasHelpers bool,
) error {
	sharer, ok := task.(loadSharer)
	if !ok || s.Pipeline == "" || len(mine) != 1 || s.IsSpread {
		return nil
	}
	if hasHelpers {
		s.sharer, s.tp, s.size = sharer, mine[0], blockSizeOf(s.Deps, task)
	}
	defer s.Live.Call(runner.WaitOpen)()
	return sharer.WithdrawLoad(ctx, connectors.TopicPartition(mine[0]))
}

// sharesLoad reports whether helpers may write rows. Task 0 then reads nothing ahead, because it takes
// each block just before it writes it.
func (s *sharing) sharesLoad() bool {
	return s.sharer != nil && (s.offered > 0 || s.tables.isInFirstLoad())
}

func (c *catalog) isInFirstLoad() bool {
	for _, t := range c.byName {
		if t.Begun > t.Ended && t.Loaded == 0 {
			return true
		}
	}
	return false
}

// offerLoad renews the offer while a table is in its first load. A held table may lack events, so the
// offer then stays behind, and helpers stop at the next event. hasQueued means that the target has
// not got all messages that were read.
func (s *sharing) offerLoad(ctx context.Context, done map[kafka.TopicPartition]int64, isStaged, hasQueued bool) error {
	t := s.tables
	if s.sharer == nil || isStaged || done[s.tp] == s.offered || len(t.holding)+len(t.paused) > 0 {
		return nil
	}
	if hasQueued { // task 0 has not taken the blocks of these messages
		return nil
	}
	if err := s.Lease.Check(); err != nil {
		return connectors.Retriable(err)
	}
	defer s.Live.Call(runner.WaitFlush)()
	if t.isInFirstLoad() {
		s.offered = done[s.tp]
		return s.sharer.OfferLoad(ctx, connectors.TopicPartition(s.tp), s.offered, s.size.blockOf(s.offered))
	}
	if s.offered == 0 {
		return nil
	}
	s.offered = 0
	return s.sharer.WithdrawLoad(ctx, connectors.TopicPartition(s.tp))
}

// takeBlocks takes the blocks with loaded rows among the messages. A catch-up writes all rows again.
func (s *sharing) takeBlocks(ctx context.Context, msgs []kafka.Fetched, catching bool) (*helpedBlocks, error) {
	if s.offered == 0 || catching {
		return nil, nil
	}
	defer s.Live.Call(runner.WaitFlush)()
	helped := &helpedBlocks{size: s.size, written: map[int32]bool{}}
	for i := range msgs {
		block := helped.size.blockOf(msgs[i].Offset)
		if _, taken := helped.written[block]; taken || !isLoaded(&msgs[i]) {
			continue
		}
		written, err := s.sharer.TakeBlock(ctx, connectors.TopicPartition(s.tp), block)
		if err != nil {
			return nil, err
		}
		helped.written[block] = written
	}
	return helped, nil
}
