package sink

import (
	"context"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

const (
	// blocksAhead bounds a helper's lead. After a restart, task 0 writes these blocks again.
	blocksAhead = 128
	// blockBytesMax leaves blocks of very wide rows to task 0 (I8).
	blockBytesMax = 2 * fetchBytes
)

var (
	// offerPolls spaces a helper's looks at the offer while it waits.
	offerPolls = backoff.Policy{Min: 10 * time.Millisecond, Max: 250 * time.Millisecond}
	// helperRetries spaces its attempts after errors.
	helperRetries = backoff.Policy{Min: 100 * time.Millisecond, Max: 30 * time.Second}
)

// helper writes every nth block of a first load.
type helper struct {
	runner.Deps
	function *pipe.Inline // nil: there is none
	reader   reader
	tables   *catalog
	decoder  *rowDecoder
	// now has the rows of the block that it writes.
	now rows

	sharer loadSharer
	tp     kafka.TopicPartition
	size   blockSize
	// start is the offset from which it has seen all messages, and event that of the last table event.
	start, event int64
	offered      int64
	rows         int
}

// help runs a further task of a pipeline's sink. Task 0 reports the errors of the target and of rows.
func help(
	ctx context.Context, d runner.Deps, task connectors.SinkTask, dec Decoder, function *pipe.Options,
) error {
	sharer, ok := task.(loadSharer)
	if !ok || len(d.Settings.Topics) != 1 {
		d.Live.Started()
		<-ctx.Done()
		return ctx.Err()
	}
	d.Settings.StepRetry = runner.StepPatience
	inline, err := pipe.NewInline(ctx, d, function)
	if err != nil {
		return err
	}
	defer inline.Close()
	defer d.Live.Close(task)
	g, run := errgroup.WithContext(ctx)
	// A finding must outlast the load. So the helper abandons its block and retires, and task 0 reports it.
	active, retire := context.WithCancel(run)
	defer retire()
	if err := d.Open(func(tc connectors.TaskContext) error {
		tc.Report, tc.Findings = nil, func(_ string, found []connectors.Finding) {
			if len(found) > 0 {
				retire()
			}
		}
		tc.VoidBelow = d.VoidBelow
		return task.Open(ctx, tc)
	}); err != nil {
		return err
	}
	d.Live.Started()
	h := &helper{
		Deps: d, function: inline, reader: reader{deps: d}, tables: newCatalog(d, task, store{}),
		sharer: sharer, tp: kafka.TopicPartition{Topic: d.Settings.Topics[0]}, size: blockSizeOf(d, task),
	}
	h.decoder = newRowDecoder(d, task, dec, h.tables.selectsMessage)
	g.Go(runner.Guard(d.Logger, func() error {
		h.run(active)
		<-run.Done()
		return run.Err()
	}))
	inline.Run(run, g)
	return g.Wait()
}

func (h *helper) run(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; failures++ {
		before := h.rows
		if err := h.follow(ctx); err != nil && ctx.Err() == nil {
			h.Logger.Info("the helper leaves rows to task 0", "err", h.Secrets.Error(err))
		}
		if h.rows > before {
			failures = 0
		}
		_ = helperRetries.Wait(ctx, failures)
	}
}

// follow waits for an offer, and reads the topic from there until the offer ends.
func (h *helper) follow(ctx context.Context) error {
	if err := h.awaitOffer(ctx, func() bool { return h.offered >= 0 }); err != nil {
		return err
	}
	h.start, h.event = h.offered, h.offered-1
	defer h.reader.close()
	if err := h.reader.seek(ctx, map[kafka.TopicPartition]int64{h.tp: h.start}); err != nil {
		return err
	}
	var loaded []kafka.Fetched
	block, bytes := h.size.blockOf(h.start), 0
	for h.offered >= h.start {
		leave := h.Live.Enter(runner.WaitInput)
		msgs, err := h.reader.poll(ctx, commitEvery)
		if leave(); err == nil && len(msgs) == 0 {
			err = h.awaitOffer(ctx, func() bool { return true })
		}
		for i := 0; i < len(msgs) && err == nil; i++ {
			m := &msgs[i]
			if h.size.blockOf(m.Offset) != block {
				if len(loaded) > 0 && bytes <= blockBytesMax {
					err = h.write(ctx, block, loaded)
				}
				block, loaded, bytes = h.size.blockOf(m.Offset), nil, 0
			}
			if label, _ := tableevent.RawLabel(m.Headers); tableevent.Is(m) && tableevent.ParseLabel(label).Table != "" {
				h.event = m.Offset
			} else if int(block)%h.Tasks == h.Task && isLoaded(m) && h.tables.selectsMessage(m) {
				if bytes += len(m.Value); bytes <= blockBytesMax {
					loaded = append(loaded, h.tables.asFirstLoad(*m))
				}
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitOffer reads the offer until it is sufficient.
func (h *helper) awaitOffer(ctx context.Context, suffices func() bool) (err error) {
	defer h.Live.Enter(runner.WaitInput)()
	for attempt := 0; err == nil; attempt++ {
		if h.offered, err = h.sharer.OfferedLoad(ctx, connectors.TopicPartition(h.tp)); err != nil || suffices() {
			break
		}
		err = offerPolls.Wait(ctx, attempt)
	}
	return err
}

// write writes a block when the target has all events before it.
func (h *helper) write(ctx context.Context, block int32, msgs []kafka.Fetched) error {
	first := int64(block) * int64(h.size)
	if h.event >= first || h.offered > first || h.offered < h.start {
		return nil
	}
	isDue := func() bool {
		return h.offered < h.start || h.offered > h.event && block-h.size.blockOf(h.offered) < blocksAhead
	}
	if err := h.awaitOffer(ctx, isDue); err != nil || h.offered > first {
		return err
	}
	if err := h.Gate.Pass(ctx); err != nil {
		return err
	}
	defer h.Gate.Done(1)
	if err := h.Lease.Check(); err != nil {
		return err
	}
	defer h.now.reset()
	defer h.Live.Call(runner.WaitPut)()
	written, err := h.sharer.WriteBlock(ctx, connectors.TopicPartition(h.tp), block, h.event,
		func(offered int64) ([]record.Record, error) {
			if offered <= h.event || offered > first {
				return nil, nil
			}
			return h.records(ctx, msgs)
		})
	if written && err == nil {
		h.rows += len(h.now.records)
		h.Live.Moved()
		h.Progress.Report(map[string]string{"helper_rows": strconv.Itoa(h.rows)})
	}
	return err
}

// records returns the rows of messages after the sink's steps.
func (h *helper) records(ctx context.Context, msgs []kafka.Fetched) ([]record.Record, error) {
	var outcomes []pipe.Outcome
	for rest := msgs; h.function != nil && len(rest) > 0; rest = msgs[len(outcomes):] {
		some, err := h.function.Apply(ctx, rest[:h.function.Cut(len(rest))])
		if err != nil {
			return nil, err
		}
		outcomes = append(outcomes, some...)
		h.Live.Moved()
	}
	if h.decoder.decode(&h.now, msgs, outcomes, nil); len(h.now.unread) > 0 {
		return nil, h.now.unread[0].err
	}
	return h.now.records, nil
}
