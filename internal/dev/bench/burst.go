package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// updatesPerTransaction is the number of random updates in a transaction of a burst.
const updatesPerTransaction = 3

// burst returns a step that commits so many random updates, and then the mark that burstArrived
// waits for. The source does not sync them, so that its disk does not limit the rate.
func (w *workload) burst(changes int) func(context.Context) error {
	return func(ctx context.Context) error {
		rnd := rand.New(rand.NewPCG(1, uint64(w.bursts))) //nolint:gosec // a count
		scripts := func(yield func(string) bool) {
			for left := changes; left > 0; {
				var script strings.Builder
				if w.from.kind == postgres {
					script.WriteString("set synchronous_commit=off;")
				}
				for i := 0; i < 100 && left > 0; i++ {
					left -= w.writeTransaction(&script, rnd)
				}
				if !yield(script.String()) {
					return
				}
			}
		}
		if err := w.executeAll(ctx, scripts); err != nil {
			return err
		}
		return w.markBurst(ctx)
	}
}

// writeTransaction adds a transaction to a script, and returns the number of its changes.
func (w *workload) writeTransaction(script *strings.Builder, rnd *rand.Rand) int {
	var rows []int
	if w.hot {
		rows = append(rows, 0)
	}
	for range updatesPerTransaction {
		rows = append(rows, rnd.IntN(w.tables*w.rows))
	}
	slices.Sort(rows) // one order avoids deadlocks
	script.WriteString("begin;")
	for _, row := range rows {
		fmt.Fprintf(script, "update t%d set n=n+1 where id=%d;", 1+row/w.rows, 1+row%w.rows)
	}
	script.WriteString("commit;")
	return len(rows)
}

// markBurst inserts a row with a new negative id. One table is enough for a target that keeps the
// order of transactions, which ClickHouse does not.
func (w *workload) markBurst(ctx context.Context) error {
	w.bursts++
	inserts := w.each(fmt.Sprintf("insert into @ (id, n) values (%d, 0);", -w.bursts))
	if w.to.kind != clickHouse {
		inserts = inserts[:1]
	}
	if w.from.kind == postgres { // an asynchronous commit reaches the log only after wal_writer_delay
		inserts = append(inserts, "set local synchronous_commit=on;")
	}
	return execute(ctx, w.from.db, "begin;"+strings.Join(inserts, "")+"commit")
}

// burstArrived waits until the target has the last burst.
func (w *workload) burstArrived(ctx context.Context) error { return w.burstArrivedIn(&w.to)(ctx) }

// burstArrivedIn is burstArrived for another copy of the source.
func (w *workload) burstArrivedIn(copied *side) func(context.Context) error {
	return func(ctx context.Context) error {
		marks := fmt.Sprint("select count(*) from @ where id=", -w.bursts)
		err := copied.await(ctx, strings.Replace(marks, "@", "t1", 1), 1)
		if err != nil || copied.kind != clickHouse {
			return err
		}
		return copied.await(ctx, strings.Replace(marks, "@", "merge(currentDatabase(), '^t[0-9]+$')", 1), w.tables)
	}
}
