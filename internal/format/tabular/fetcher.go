package tabular

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/versioned"
)

// fetcher calls a versioned.Reader on a goroutine, because a call can outlast many polls. It runs one
// call at a time.
type fetcher struct {
	reader  versioned.Reader
	results chan fetched
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// fetched is a batch of records, or with done the result of a call.
type fetched struct {
	records []record.Record
	parts   []versioned.Part
	done    bool
	err     error
}

func (f *fetcher) list(ctx context.Context) {
	f.start(ctx, f.reader.Parts)
}

func (f *fetcher) read(ctx context.Context, parts []versioned.Part) {
	f.start(ctx, func(ctx context.Context) ([]versioned.Part, error) {
		emit := func(records []record.Record) error { return f.send(ctx, fetched{records: records}) }
		for _, part := range parts {
			if err := f.reader.Read(ctx, part, emit); err != nil {
				return nil, err
			}
		}
		return nil, nil
	})
}

func (f *fetcher) start(ctx context.Context, call func(context.Context) ([]versioned.Part, error)) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	f.cancel = cancel
	f.running.Go(func() {
		defer cancel()
		result := fetched{done: true}
		defer func() {
			if e := recover(); e != nil { // I9
				result.err = fmt.Errorf("panic: %v", e)
			}
			_ = f.send(ctx, result) // it fails only after close
		}()
		result.parts, result.err = call(ctx)
	})
}

func (f *fetcher) send(ctx context.Context, result fetched) error {
	select {
	case f.results <- result:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// next returns nil if the call has had no result for pollTime.
func (f *fetcher) next(ctx context.Context) (*fetched, error) {
	select {
	case result := <-f.results:
		return &result, result.err
	case <-time.After(pollTime):
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (f *fetcher) close() error {
	if f.cancel != nil {
		f.cancel()
	}
	f.running.Wait()
	return f.reader.Close()
}
