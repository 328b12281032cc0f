package snapshot

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

const worldRows = 600

// write changes, deletes or restores rows near the end of the snapshot's progress.
func (w *world) write() {
	w.mu.Lock()
	defer w.mu.Unlock()
	near := 0
	for _, m := range w.topic[max(0, len(w.topic)-200):] {
		if m.snapshot {
			near = m.id
		}
	}
	id := 1 + (near+rand.N(100))%worldRows
	version := max(w.rows[id], -w.rows[id]) + 1
	if rand.N(5) == 0 {
		version = -version
	}
	w.rows[id], w.log = version, append(w.log, message{id: id, version: version})
}

// fault kills a task, or suspends it before its next commit for longer than the others wait.
func (w *world) fault() {
	w.mu.Lock()
	defer w.mu.Unlock()
	task := rand.N(worldTasks)
	if rand.N(3) == 0 && task > 0 {
		w.stalls[task] = takeOverPatience + 2*helperPatience
	} else if w.kills[task] != nil {
		w.kills[task]()
	}
}

// load runs all tasks until the snapshot is complete and the log is read.
func (w *world) load(t *testing.T, faults bool) {
	ctx, stop := context.WithCancel(t.Context())
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer stop()
	for task := range worldTasks {
		tasks.Go(func() {
			for backoff.Sleep(ctx, rand.N(10*time.Millisecond)) == nil {
				if err := w.attempt(ctx, task); err != nil {
					t.Errorf("task %d: %v", task, err)
				}
			}
		})
	}
	for began := time.Now(); !t.Failed(); time.Sleep(time.Millisecond) {
		at, stored, err := w.stored()
		var end int
		w.with(func() { end = len(w.log) })
		switch {
		case err != nil || time.Since(began) > 10*time.Minute:
			t.Fatalf("the snapshot has not ended: %+v, %v", stored, err)
		case stored.Completed && int(at) == end:
			return // and waits for suspended helpers, which must be fenced
		case !stored.Completed && end < 1000 && rand.N(2) == 0:
			w.write()
		case !stored.Completed && faults && rand.N(40) == 0:
			w.fault()
		}
	}
}

// check compares the topic with the table, and returns the rows of the snapshot by task. After a
// fault, a row that has changed during the load may be loaded again.
func (w *world) check(hadFaults bool) (written [worldTasks]int, err error) {
	last, read, changes := map[int]int{}, map[int]bool{}, 0
	wasDeleted := map[int]bool{}
	for _, m := range w.topic {
		switch was := max(last[m.id], -last[m.id]); {
		case m.snapshot && (read[m.id] && (!hadFaults || was == 1) || m.version < was):
			return written, fmt.Errorf("%+v repeats a row, or follows version %d", m, last[m.id])
		case m.snapshot:
			read[m.id] = true
			written[m.task]++
		case max(m.version, -m.version) <= was || m != w.log[changes]:
			return written, fmt.Errorf("change %d is %+v after version %d, want %+v", changes, m, was, w.log[changes])
		default:
			changes++
		}
		last[m.id], wasDeleted[m.id] = m.version, wasDeleted[m.id] || m.version < 0
	}
	for id, version := range w.rows {
		if last[id] != version {
			return written, fmt.Errorf("row %d has version %d, want %d", id, last[id], version)
		}
		if !read[id] && !wasDeleted[id] {
			return written, fmt.Errorf("row %d has come only with its updates", id)
		}
	}
	return written, nil
}

func shortenPatience(t *testing.T) {
	t.Helper()
	helper, takeOver := helperPatience, takeOverPatience
	t.Cleanup(func() { helperPatience, takeOverPatience = helper, takeOver })
	helperPatience, takeOverPatience = 100*time.Millisecond, 40*time.Millisecond
}

// Each row is read once and in order with its changes (I3, I4), whichever task dies or hangs at whichever step.
func TestSharedSnapshot(t *testing.T) {
	shortenPatience(t)
	var gaps, narrowed, fences int
	for round := 0; round < 25 && !t.Failed(); round++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld()
			w.load(t, round > 0)
			written, err := w.check(round > 0)
			if err != nil {
				t.Fatal(err)
			}
			if round == 0 && (min(written[0], written[1], written[2]) < worldRows/20 || w.fences > 0) {
				t.Errorf("without faults, the tasks wrote %v rows, and %d were fenced", written, w.fences)
			}
			gaps, narrowed, fences = gaps+w.gaps, narrowed+w.narrowedGaps, fences+w.fences
		})
	}
	if gaps == 0 || narrowed == 0 || fences == 0 {
		t.Errorf("the faults caused %d offsets with gaps, %d narrowed gaps and %d fences", gaps, narrowed, fences)
	}
}

// Helpers take part in the load after a delay that is longer than task 0 waits for an answer.
func TestHelpersWorkAfterDelay(t *testing.T) {
	shortenPatience(t)
	for _, slow := range []string{"broker", "database"} {
		t.Run(slow, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, until := newWorld(), time.Now().Add(3*helperPatience)
				if w.chunkTime = helperPatience / 4; slow == "broker" {
					w.postsFrom = until
				} else {
					w.dialsFrom = until
				}
				w.load(t, false)
				written, err := w.check(false)
				if err != nil || written[1] == 0 || written[2] == 0 {
					t.Errorf("the tasks wrote %v rows: %v", written, err)
				}
				dismissed := slices.ContainsFunc(w.notes[postName(0)], func(post json.RawMessage) bool {
					return bytes.Contains(post, []byte(`"dismissed"`))
				})
				if dismissed != (slow == "database") {
					t.Errorf("helpers were dismissed: %t", dismissed)
				}
			})
		})
	}
}

func FuzzDecodeGaps(f *testing.F) {
	f.Add(`[{"after":["1"],"through":["9"],"task":"2","ticket":"x"}]`)
	f.Add(`[{"after":["1 OR 1"],"through":[],"task":2}]`)
	f.Fuzz(func(t *testing.T, text string) {
		var stored any
		if json.Unmarshal([]byte(text), &stored) != nil {
			return
		}
		gaps, err := decodeGaps(digits, "t", stored)
		if err != nil {
			return
		}
		for _, g := range gaps {
			if len(g.Hi) == 0 || checkLiterals(digits, "t", g.Lo, g.Hi) != nil {
				t.Errorf("accepted %+v", g)
			}
		}
		if again, err := decodeGaps(digits, "t", encodeGaps(gaps)); err != nil || fmt.Sprint(again) != fmt.Sprint(gaps) {
			t.Errorf("%+v became %+v: %v", gaps, again, err)
		}
	})
}
