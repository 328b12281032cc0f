package oraclecdc

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors"
)

// countedLog is an empty log that counts the sessions of LogMiner. Without redo, it has no counters.
type countedLog struct {
	script
	redo, sessions atomic.Int64
}

func (c *countedLog) redoCounters(context.Context) string {
	if c.redo.Load() == 0 {
		return ""
	}
	return fmt.Sprint(c.redo.Load())
}

func (c *countedLog) mine(context.Context, uint64, []*table, func(*redo) error) error {
	c.sessions.Add(1)
	return nil
}

func TestIdlePollsSkipLogMiner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, _ := parseSettings(map[string]string{keyHost: "db", keyUser: "cdc", keyService: "ORCL", keyPrefix: "shop"})
		db := &countedLog{}
		m := &miner{set: set, db: db, out: make(chan *connectors.Batch, 100), drainAsked: new(atomic.Bool)}
		go func() { _ = m.run(t.Context()) }()
		expect := func(name string, within time.Duration, want int64) {
			time.Sleep(within)
			synctest.Wait()
			if got := db.sessions.Swap(0); got != want {
				t.Errorf("%s: %d sessions, want %d", name, got, want)
			}
		}
		expect("without counters", 4*time.Second, 5)
		db.redo.Add(1)
		expect("after redo", 5*time.Second, 2)
		expect("idle", time.Minute, 6)
		m.drainAsked.Store(true)
		expect("for a drain", time.Second, 1)
		db.redo.Add(1)
		expect("at the first poll after redo", time.Second, 1)
	})
}
