package lockstep

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestMembersShareTheirReads(t *testing.T) {
	t.Parallel()
	const chunks = 30
	rest := func(m *Member) {
		defer m.Rest()()
		time.Sleep(time.Hour)
	}
	for name, c := range map[string]struct {
		// The second member calls delay before its sixth chunk.
		delay         func(*Member)
		fails         bool
		readsMax      int64
		firstEndsSoon bool
	}{
		"slow":       {func(*Member) { time.Sleep(patience / 2) }, false, chunks, true},
		"catches up": {func(*Member) { time.Sleep(patience + 3*time.Second) }, false, chunks + 6, true},
		"stuck":      {func(*Member) { time.Sleep(time.Hour) }, false, 2*chunks - 5, true},
		"rests":      {rest, false, chunks, false},
		"fails":      {func(*Member) {}, true, chunks, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var reads atomic.Int64
			var running sync.WaitGroup
			for i, m := range NewGroup(2) {
				running.Go(func() {
					defer m.Leave()
					began := time.Now()
					m.Begin(0)
					for chunk := range chunks {
						if i == 1 && chunk == 5 {
							c.delay(m)
						}
						if !readChunk(t, m, chunk, &reads, i == 1 && c.fails) {
							return
						}
						time.Sleep(time.Second)
						m.Advance(100)
					}
					if i == 0 && (time.Since(began) < time.Minute) != c.firstEndsSoon {
						t.Errorf("%s: the first member took %v", name, time.Since(began))
					}
				})
			}
			running.Wait()
			if reads.Load() > c.readsMax {
				t.Errorf("%s: %d reads, want at most %d", name, reads.Load(), c.readsMax)
			}
		})
	}
}

// readChunk reads two items. With fails, it cancels its context and fails at the first one.
func readChunk(t *testing.T, m *Member, chunk int, reads *atomic.Int64, fails bool) bool {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	read := func(ctx context.Context, each func(int) error) error {
		reads.Add(1)
		first := each(chunk)
		time.Sleep(time.Millisecond)
		return errors.Join(first, ctx.Err(), each(chunk))
	}
	sum := 0
	err := Stream(ctx, m, strconv.Itoa(chunk), read, func(item int) error {
		if sum += item; fails {
			cancel()
		}
		return ctx.Err()
	})
	if (err != nil) != fails || !fails && sum != 2*chunk {
		t.Errorf("chunk %d: sum %d, error %v", chunk, sum, err)
	}
	return err == nil
}
