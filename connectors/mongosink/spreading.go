package mongosink

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/spread"
	"github.com/millrace/millrace/internal/verify/contract"
)

// SpreadsSources lets a pipeline give its sources to several tasks.
func (*task) SpreadsSources() {}

// SingleTaskReason keeps the single task if the target is a sharded MongoDB cluster. Each of its
// shards tracks a session's write numbers separately. takeOverSources writes to only one shard, so
// the other shards would still accept the late writes of former tasks.
func (t *task) SingleTaskReason() spread.Reason {
	if t.isSharded {
		return spread.ShardedCluster
	}
	return ""
}

// SingleTaskReason adds the work that only a single task continues.
func (m *mirror) SingleTaskReason() spread.Reason {
	if m.waiting.hasWrittenCapped {
		return spread.CappedCollection
	}
	for _, q := range m.waiting.active {
		if q.used {
			return spread.WaitingRows
		}
	}
	if len(m.designer.unfinished) > 0 {
		return spread.UnfinishedDesign
	}
	return m.task.SingleTaskReason()
}

// spreadTasksMax returns the largest number of tasks that a pipeline gives the sink, or else 1.
// stream.parallel=false counts too, because the sink may have been spread before that edit.
func spreadTasksMax(tc connectors.TaskContext) int {
	if tc.Config[contract.PipelineKey] == "" || tc.Config[connectors.StreamParallelKey] == "" {
		return 1
	}
	return min(strings.Count(tc.Config["topics"], ",")+1, spread.TasksMax)
}

func isSpread(tc connectors.TaskContext) bool { return tc.Tasks > 1 && spreadTasksMax(tc) > 1 }

// sessionOf returns the name of a task's session. Every spread task fences the single task's session
// "0" when it opens. So spread task 0 needs another name, or its siblings would fence it too.
func sessionOf(tc connectors.TaskContext) string {
	if isSpread(tc) {
		return spreadSession(tc.Task)
	}
	return strconv.Itoa(tc.Task)
}

func spreadSession(task int) string { return "spread-" + strconv.Itoa(task) }

// takeOverSources fences the tasks that have had this task's sources under another number of tasks.
// A single task always runs between two sets of spread tasks.
func (t *task) takeOverSources(ctx context.Context) error {
	tasks := spreadTasksMax(t.tc)
	if tasks == 1 {
		return nil
	}
	var hello struct{ Msg string }
	if err := t.client.Database("admin").RunCommand(ctx, bson.D{{Key: "isMaster", Value: 1}}).Decode(&hello); err != nil {
		return explain(err)
	}
	t.isSharded = hello.Msg == "isdbgrid"
	if isSpread(t.tc) {
		return t.fenceSession(ctx, "0")
	}
	for task := 0; task < tasks && !t.isSharded; task++ {
		if err := t.fenceSession(ctx, spreadSession(task)); err != nil {
			return err
		}
	}
	return nil
}

// fenceSession makes the server reject the late writes of another task's session.
func (t *task) fenceSession(ctx context.Context, name string) error {
	f, err := newFence(t.client, t.tc, name)
	if err != nil {
		return err
	}
	defer f.session.EndSession(ctx)
	if err := t.claimSession(ctx, f); err != nil {
		return fmt.Errorf("cannot take over from the sink's former tasks: %w", explain(err))
	}
	return nil
}
