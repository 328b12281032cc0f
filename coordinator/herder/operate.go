package herder

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// RestartFailed restarts what has failed, of all connectors.
func (cm *ConnectorManager) RestartFailed(ctx context.Context) (*api.Restarted, error) {
	var all []*state.Connector
	cm.cluster.View(func(s *state.State) { all = s.Connectors() })
	out := &api.Restarted{Connectors: []string{}}
	var units []state.UnitID
	for _, c := range all {
		before := len(units)
		for task, u := range cm.cluster.units(c) {
			if u.state != "FAILED" {
				continue
			}
			units = append(units, state.UnitID{Connector: c.Name, Task: task})
			if task != state.PlanningHalf {
				out.Tasks++
			}
		}
		if len(units) > before {
			out.Connectors = append(out.Connectors, c.Name)
		}
	}
	return out, cm.leader.Restart(ctx, units)
}

// resumeLimit is how long a connector that was stopped for a moment may take to be resumed.
const resumeLimit = 10 * time.Second

// RecordSkipper moves failed tasks past the records at which they have failed.
type RecordSkipper struct {
	cluster    clusterView
	kafka      *kafkaAccess
	status     *StatusReader
	connectors *ConnectorManager
	offsets    *OffsetManager
	pipelines  *pipeline.Service
}

// Skip has tasks of a sink or transform continue after the record at which each has failed. All before it is done: a
// task that fails at a record has seen to that.
func (rs *RecordSkipper) Skip(
	ctx context.Context, name string, in api.SkipRequest,
) (list []api.SkippedRecord, err error) {
	c, err := rs.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	p, err := rs.status.Progress(name)
	if err != nil {
		return nil, err
	}
	var offsets api.Offsets
	for i := range p.Tasks {
		s, ok := p.Tasks[i].FailedRecord()
		if !ok || in.Task != nil && s.Task != *in.Task {
			continue
		}
		list = append(list, s)
		offsets.Offsets = append(offsets.Offsets, api.Offset{
			Partition: map[string]any{"kafka_topic": s.Topic, "kafka_partition": s.Partition},
			Offset:    map[string]any{"kafka_offset": s.Offset + 1},
		})
	}
	if len(list) == 0 {
		return nil, fault.New(fault.Conflict, "No task of connector %s has failed at a record of a topic", name)
	}
	if err := refuseAfterCutover(rs.pipelines, name); err != nil { // the connector could not resume
		return nil, err
	}
	// The dead letters come first: a failure in between leaves a duplicate, and never a gap.
	if in.DeadLetter {
		if err := rs.writeDeadLetters(ctx, c, list); err != nil {
			return nil, err
		}
	}
	if err := rs.connectors.SetTarget(ctx, name, commandv1.TargetState_TARGET_STATE_STOPPED); err != nil {
		return nil, err
	}
	defer func() { // also when the client is gone: the connector must not stay stopped
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeLimit)
		defer cancel()
		if resumed := rs.connectors.SetTarget(bounded, name, c.Target); resumed != nil && err == nil {
			err = fault.New(fault.Internal, "The offsets are changed, but connector %s is still stopped, because it could not resume: %v. Resume it yourself", name, resumed)
		}
	}()
	return list, rs.offsets.AlterOffsets(ctx, name, offsets)
}

// PreviewOffsets tells what changing offsets would mean, or, when none are given, deleting them all.
func (om *OffsetManager) PreviewOffsets(ctx context.Context, name string, in api.Offsets) (*api.OffsetsPreview, error) {
	c, err := om.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	s, err := om.kafka.storedBy(c)
	if err != nil {
		return nil, err
	}
	now, err := om.Offsets(ctx, name)
	if err != nil {
		return nil, err
	}
	then := in.Offsets
	if len(then) == 0 {
		for _, o := range now.Offsets {
			then = append(then, api.Offset{Partition: o.Partition})
		}
	}
	out := &api.OffsetsPreview{Moves: []api.OffsetMove{}, Text: []string{}}
	from := map[string]map[string]any{}
	for _, o := range now.Offsets {
		from[canonical(o.Partition)] = o.Offset
	}
	for _, o := range then {
		m := api.OffsetMove{Partition: o.Partition, From: from[canonical(o.Partition)], To: o.Offset}
		if canonical(m.From) != canonical(m.To) {
			out.Moves = append(out.Moves, m)
		}
	}
	if len(out.Moves) == 0 {
		out.Text = append(out.Text, "Nothing changes.")
		return out, nil
	}
	if s.source != nil {
		return out, om.previewSource(s, out)
	}
	return out, om.previewGroup(ctx, c, in, out)
}

// canonical is a JSON object as text: its keys are sorted, and numbers look alike however they were decoded.
func canonical(m map[string]any) string {
	if m == nil {
		return "null"
	}
	b, err := json.Marshal(m)
	if err != nil {
		return fmt.Sprint(m)
	}
	return string(b)
}

func (om *OffsetManager) previewSource(s *offsetStore, out *api.OffsetsPreview) error {
	forgotten := 0
	for _, m := range out.Moves {
		if m.To == nil {
			forgotten++
			continue
		}
		if s.plugin.CheckOffset == nil {
			continue
		}
		if err := s.plugin.CheckOffset(s.resolved, connectors.Offset{Partition: m.Partition, Position: m.To}); err != nil {
			return fault.New(fault.Invalid, "The offset of partition %s cannot be stored: %v", text(m.Partition), err)
		}
	}
	if forgotten > 0 {
		out.Text = append(out.Text, "The source starts from the beginning: it reads its tables or files again, and writes their records again.")
	}
	if forgotten < len(out.Moves) {
		out.Text = append(out.Text, "The source continues from the new position. An earlier position repeats records; a later position skips records.")
	}
	return nil
}

// previewGroup counts the records that a sink or transform would process again or skip.
func (om *OffsetManager) previewGroup(
	ctx context.Context, c *state.Connector, in api.Offsets, out *api.OffsetsPreview,
) error {
	if len(in.Offsets) > 0 {
		if _, err := sinkOffsets(in); err != nil {
			return err
		}
	}
	at := kafka.Earliest
	if c.Config[config.OffsetReset] == "latest" {
		at = kafka.Latest
	}
	admin, err := kafka.NewAdmin(ctx, om.kafka.brokers())
	if err != nil {
		return err
	}
	defer admin.Close()
	starts := map[string]map[kafka.TopicPartition]int64{}
	var again, skipped int64
	for i := range out.Moves {
		m := &out.Moves[i]
		only, err := sinkOffsets(api.Offsets{Offsets: []api.Offset{{Partition: m.Partition, Offset: m.To}}})
		if err != nil {
			return err
		}
		for tp, to := range only {
			if starts[tp.Topic] == nil {
				if starts[tp.Topic], err = admin.ListOffsets(ctx, tp.Topic, at); err != nil {
					return fault.New(fault.Unavailable, "Cannot read the offsets of topic %s: %v", tp.Topic, err)
				}
			}
			next := starts[tp.Topic][tp]
			if to != nil {
				next = *to
			}
			was := starts[tp.Topic][tp]
			if m.From != nil {
				if _, err := fmt.Sscan(text(m.From["kafka_offset"]), &was); err != nil {
					return fmt.Errorf("cannot read the stored offset of %v: %w", tp, err)
				}
			}
			n := next - was
			m.Records = &n
			again, skipped = again+max(0, -n), skipped+max(0, n)
		}
	}
	if again > 0 {
		out.Text = append(out.Text, fmt.Sprintf("The connector processes up to %d records again.", again))
	}
	if skipped > 0 {
		out.Text = append(out.Text, fmt.Sprintf("The connector skips up to %d records.", skipped))
	}
	return nil
}
