package supervisor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/pipeline/control"
)

// lockedWorld is a world in which the comparison of orders waits for a lock.
type lockedWorld struct {
	*world
	unlocked chan struct{}
	begun    map[string]int
}

func (w lockedWorld) Work(ctx context.Context, job *Job, batch control.Batch) {
	for _, task := range batch.Tasks {
		if job.Pace(control.Reading{Copy: task.ID, Current: []control.ID{task.ID}}).Withdrawn {
			continue
		}
		w.locked(func() { w.begun[task.ID.Table]++ })
		if task.ID == orders {
			select {
			case <-w.unlocked:
			case <-ctx.Done():
				return
			}
		}
		job.Report(task, w.compare())
	}
}

func TestLockedTableHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := lockedWorld{newWorld(), make(chan struct{}), map[string]int{}}
		w.stream.Tables["users"] = control.TableFacts{State: control.TableStreaming, Rows: 1e9}
		w.stream.Tables["orders"] = w.stream.Tables["users"]
		c := w.config()
		c.Pipeline = w
		s := Start(t.Context(), c)
		t.Cleanup(s.Wait)
		w.expect(t, time.Minute, control.Streaming, 1, 0, 0)
		w.expect(t, 10*time.Minute, control.Streaming, 2, 0, 0)
		if late := s.Overdue(); len(late) != 1 || late[0].ID != orders {
			t.Error("overdue:", late)
		}
		close(w.unlocked)
		w.expect(t, time.Minute, control.Streaming, 3, 0, 0)
		if w.begun["orders"] != 1 || w.begun["users"] != 2 {
			t.Error("comparisons begun:", w.begun)
		}
	})
}
