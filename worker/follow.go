package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/runner"
)

// follow is plan for a connector whose planning half lives as long as its tasks.
func (p *planner) follow(ctx context.Context, live *runner.Live) error {
	defer p.status.plan(p.current().Unit.Connector, nil)
	for ctx.Err() == nil {
		a := p.current()
		if a.TargetState == clusterv1.TargetState_TARGET_STATE_RUNNING || a.PlanWanted {
			if err := p.accompany(ctx, live, a); err != nil {
				return err
			}
		}
		if same(a, p.current()) {
			live.Started()
			select {
			case <-ctx.Done():
			case <-p.wake:
			}
		}
	}
	return ctx.Err()
}

// accompany runs the planning half for as long as the connector has the same config and runs. Each plan has a
// revision, by which the leader sees that it is new; it keeps the tasks that it has if their configs are the
// same.
func (p *planner) accompany(ctx context.Context, live *runner.Live, a *clusterv1.Assignment) error {
	c, err := usable(a.Config)
	if err != nil {
		return err
	}
	live.RestartWhen(config.WatchSecrets(a.Config, c.resolved, p.log))
	live.RetryIf(config.WatchSecretFiles(a.Config, c.resolved))
	half := c.plugin.NewPlanner()
	defer live.Close(half)
	limit := int(c.values.Int(config.TasksMax))
	req := connectors.PlanRequest{Config: c.resolved, Raw: a.Config, MaxTasks: limit}
	req.Offset = func(ctx context.Context, partition map[string]any) (map[string]any, error) {
		return p.offset(ctx, a.Config, partition)
	}
	hide := config.NewRedactor(a.Config).Error
	for {
		leave := live.Call(runner.WaitOpen)
		tasks, err := half.Plan(ctx, req)
		leave()
		switch {
		case err != nil:
			return fmt.Errorf("plan tasks: %w", hide(err))
		case len(tasks) > limit && c.values.Bool(config.TasksMaxEnforce):
			return tooMany(len(tasks), limit)
		}
		m := &clusterv1.Planned{
			Connector: a.Unit.Connector, ConfigIndex: a.ConfigIndex, Epoch: a.Epoch, Revision: p.revision.Add(1),
		}
		for _, t := range tasks {
			m.Configs = append(m.Configs, &clusterv1.TaskConfig{Config: t})
		}
		p.status.plan(a.Unit.Connector, m)
		live.Started()
		for again := false; !again; {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-half.Changed():
				if err != nil {
					return hide(err)
				}
				again = true
			case <-p.wake:
				if !same(a, p.current()) {
					return nil
				}
			}
		}
	}
}

// same reports whether a planning half that was started for one assignment does for another.
func same(a, b *clusterv1.Assignment) bool {
	return a.ConfigIndex == b.ConfigIndex && a.TargetState == b.TargetState
}

func tooMany(n, limit int) error {
	return fmt.Errorf("the connector has generated %d tasks, which is greater than %d, the maximum number of tasks it is configured to create (tasks.max)", n, limit)
}

// readOffset returns a stored source offset, nil when there is none.
func (w *Worker) readOffset(
	ctx context.Context, raw map[string]string, partition map[string]any,
) (map[string]any, error) {
	d, c, err := w.configured(runner.Deps{Connector: raw[config.Name]}, raw)
	if err != nil {
		return nil, err
	}
	topic := cmp.Or(sourceOffsetsTopic(c.plugin, c.values), w.opts.OffsetsTopic)
	position, err := kafka.ReadOffset(ctx, d.Kafka, topic, d.Connector, partition)
	if errors.Is(err, kafka.ErrUnknownTopic) {
		return nil, nil // no task has run yet
	}
	return position, err
}
