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

// SingleTaskReason keeps a sharded cluster from spreading. Each shard has its own numbers of a session,
// and takeOverSources would reach only one.
func (t *task) SingleTaskReason() spread.Reason {
	if t.isSharded {
		return spread.ShardedCluster
	}
	return ""
}

// SingleTaskReason adds the work that only a single task continues.
func (m *mirror) SingleTaskReason() spread.Reason {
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
func spreadTasksMax(tc connectors.TaskContext) int {
	if tc.Config[contract.PipelineKey] == "" || tc.Config[connectors.StreamParallelKey] != "true" {
		return 1
	}
	return min(strings.Count(tc.Config["topics"], ",")+1, spread.TasksMax)
}

func isSpread(tc connectors.TaskContext) bool { return tc.Tasks > 1 && spreadTasksMax(tc) > 1 }

// sessionOf names a task's session. No spread task has that of the single task, so that each of them
// can end it without disturbing another.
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

// fenceSession raises the number of another session, with a delete that matches nothing.
func (t *task) fenceSession(ctx context.Context, name string) error {
	f, err := newFence(t.client, t.tc, name)
	if err != nil {
		return err
	}
	defer f.session.EndSession(ctx)
	catalog := t.client.Database(t.v.String(keyDatabase)).Collection(catalogName)
	if err := f.write(ctx, func(ctx context.Context) error {
		_, err := catalog.DeleteOne(ctx, operation("_id", "fence", name))
		return err
	}); err != nil {
		return fmt.Errorf("cannot take over from the sink's former tasks: %w", explain(err))
	}
	return nil
}
