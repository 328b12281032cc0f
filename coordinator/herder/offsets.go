package herder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator/offset"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/kafkaconf"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Time limits of work on offsets: below the 90 s after which Kafka Connect's clients give up.
const (
	offsetsLimit = 60 * time.Second
	// stopLimit is how long tasks of a stopped connector may take to end.
	stopLimit = 15 * time.Second
)

// offsetStore is where a connector has its offsets: exactly one of source and group is set.
type offsetStore struct {
	plugin   *connectors.Plugin
	resolved map[string]string
	source   *offset.Source
	group    *offset.Group
}

// kafkaAccess finds the brokers, topics and consumer groups of the cluster and its connectors.
type kafkaAccess struct {
	Kafka
	cluster clusterView
}

// brokers is how this node talks to Kafka.
func (ka *kafkaAccess) brokers() kafka.Config {
	k := ka.Config
	if len(k.Brokers) == 0 {
		k.Brokers = ka.cluster.Info().GetBrokers()
	}
	return k
}

func (ka *kafkaAccess) withAdmin(ctx context.Context, f func(*kafka.Admin) error) error {
	admin, err := kafka.NewAdmin(ctx, ka.brokers())
	if err != nil {
		return err
	}
	defer admin.Close()
	return f(admin)
}

// storedBy finds where a connector has its offsets.
func (ka *kafkaAccess) storedBy(c *state.Connector) (*offsetStore, error) {
	p, err := plugin(c.Config)
	if err != nil {
		return nil, err
	}
	v, resolved, problems := config.Parse(config.Full(p), c.Config)
	if len(problems) > 0 {
		return nil, fault.New(fault.Invalid, "The config of connector %s is no longer valid: %v", c.Name,
			configdef.AsError(problems))
	}
	k, info := ka.brokers(), ka.cluster.Info()
	if k, err = kafkaconf.ForConnector(k, v, p.Kind); err != nil {
		return nil, err
	}
	out := &offsetStore{plugin: p, resolved: resolved}
	tasks := int(v.Int(config.TasksMax))
	if p.Kind == connectors.KindSource && p.Plan == nil && !p.Helpers {
		tasks = 1
	}
	var ids []string
	for i := range tasks {
		ids = append(ids, kafka.TransactionalID(info.GetClusterId(), c.Name, i))
	}
	if p.Kind == connectors.KindSource {
		topic := v.String(config.OffsetsTopic)
		if topic == "" {
			topic = ka.OffsetsTopic
		}
		out.source = &offset.Source{Kafka: k, Topic: topic, Connector: c.Name, TransactionalIDs: ids}
		return out, nil
	}
	out.group = &offset.Group{Kafka: k, Name: k.Names.Group(c.Name, v.String(config.GroupOverride))}
	if p.Kind == connectors.KindTransform {
		out.group.TransactionalIDs = ids
	}
	return out, nil
}

// offsetLeader is the part of Cluster that a change of offsets needs.
type offsetLeader interface {
	proposer
	Running(connector string) bool
}

// OffsetManager reads, changes and renews the offsets of connectors.
type OffsetManager struct {
	cluster  clusterView
	leader   offsetLeader
	kafka    *kafkaAccess
	optional optionalCluster
	notices  *connectorNotices
	claims   *claims
	// markSkipped notes in a pipeline that one of its connectors skips records.
	markSkipped func(ctx context.Context, pipeline, connector string) error
}

// Offsets returns what a connector has stored of its progress. For a stopped connector it first waits up to stopLimit
// for its tasks to end. They may still commit after the status has stopped listing them.
func (om *OffsetManager) Offsets(ctx context.Context, name string) (*api.Offsets, error) {
	c, err := om.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	if _, err := om.waitEnded(ctx, name); err != nil {
		return nil, err
	}
	s, err := om.kafka.storedBy(c)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, offsetsLimit)
	defer cancel()
	out := &api.Offsets{Offsets: []api.Offset{}}
	if s.source != nil {
		list, err := s.source.Read(ctx)
		if err != nil {
			return nil, fault.New(fault.Internal, "Failed to retrieve offsets for source connector %s: %v", name, err)
		}
		for _, o := range list {
			out.Offsets = append(out.Offsets, api.Offset{Partition: o.Partition, Offset: o.Position})
		}
		return out, nil
	}
	list, err := s.group.Read(ctx)
	if err != nil {
		return nil, fault.New(fault.Internal, "Failed to retrieve consumer group offsets for sink connector %s: %v", name, err)
	}
	for _, p := range list {
		out.Offsets = append(out.Offsets, api.Offset{
			Partition: map[string]any{"kafka_topic": p.Topic, "kafka_partition": p.Partition}, Offset: map[string]any{"kafka_offset": p.Next},
		})
	}
	return out, nil
}

// stopped claims a connector for a change of its offsets: it is stopped, none of its tasks runs any more, and it stays so until release.
func (om *OffsetManager) stopped(ctx context.Context, name string) (c *state.Connector, release func(), err error) {
	if err := om.claims.forChange(ctx, name); err != nil {
		return nil, nil, err
	}
	release = func() { om.claims.release(name) }
	if c, err = om.waitStopped(ctx, name); err != nil {
		release()
	}
	return c, release, err
}

func (om *OffsetManager) waitStopped(ctx context.Context, name string) (*state.Connector, error) {
	c, err := om.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	if c.Target != commandv1.TargetState_TARGET_STATE_STOPPED {
		return nil, fault.New(fault.Invalid, "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for the specified connector by issuing a 'PUT' request to the '/connectors/%s/stop' endpoint", name)
	}
	ended, err := om.waitEnded(ctx, name)
	if err != nil {
		return nil, err
	}
	if !ended {
		return nil, fault.New(fault.Unavailable, "The tasks of connector %s haven't stopped completely yet; nothing was "+
			"changed. This operation can be safely retried.", name)
	}
	return c, nil
}

// waitEnded waits until a stopped connector has no tasks on any worker. It returns false after stopLimit, and at once
// for a connector that is not stopped.
func (om *OffsetManager) waitEnded(ctx context.Context, name string) (bool, error) {
	for deadline := time.Now().Add(stopLimit); time.Now().Before(deadline); {
		c, err := om.cluster.connector(name)
		if err != nil || c.Target != commandv1.TargetState_TARGET_STATE_STOPPED {
			return false, err
		}
		if !om.leader.Running(name) {
			return true, nil
		}
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
	}
	return false, nil
}

// RenewEvery is how often offsets of stopped connectors are stored again: Kafka forgets those of a group in which nothing happens after offsets.retention.minutes, a
// week, and the connector would do all again that its topics still hold. Tests set it.
var RenewEvery = time.Hour

// renewStopped is for those that have no tasks; tasks see to their offsets themselves, also while they fail.
func (om *OffsetManager) renewStopped(ctx context.Context, log *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(RenewEvery):
		}
		if i := om.cluster.Info(); i.GetLeaderId() != i.GetSelf().GetId() {
			continue
		}
		var names []string
		om.cluster.View(func(s *state.State) {
			for _, c := range s.Connectors() {
				if hasNoTasks(c) {
					names = append(names, c.Name)
				}
			}
		})
		for _, name := range names {
			if err := om.renew(ctx, name); err != nil && ctx.Err() == nil {
				log.Warn("cannot renew the offsets of a connector that does not run; Kafka deletes them after offsets.retention.minutes", "connector", name, "err", err)
			}
		}
	}
}

// hasNoTasks: it is stopped, or was, and its tasks can't be planned.
func hasNoTasks(c *state.Connector) bool {
	return c.Target == commandv1.TargetState_TARGET_STATE_STOPPED || len(c.TaskConfigs) == 0
}

// renew stores the offsets of a connector without tasks again, as they are.
func (om *OffsetManager) renew(ctx context.Context, name string) error {
	if !om.claims.forRenewal(name) {
		return nil // somebody is changing them
	}
	defer om.claims.release(name)
	ctx, cancel := context.WithTimeout(ctx, offsetsLimit)
	defer cancel()
	c, err := om.cluster.connector(name)
	if err != nil || c.Target == commandv1.TargetState_TARGET_STATE_STOPPED && om.leader.Running(name) {
		return nil // deleted, or its last tasks are ending
	}
	p, err := plugin(c.Config)
	if err != nil || p.Kind == connectors.KindSource {
		return err
	}
	s, err := om.kafka.storedBy(c)
	if err != nil { // a secret of another system may be gone since it was stopped, and is not needed for this
		k := om.kafka.brokers()
		s = &offsetStore{group: &offset.Group{Kafka: k, Name: k.Names.Group(name, c.Config[config.GroupOverride])}}
	}
	return s.group.Renew(ctx, func() bool {
		now, err := om.cluster.connector(name)
		return err == nil && hasNoTasks(now)
	})
}

// AlterOffsets changes offsets of a stopped connector. Those of partitions that are not named stay.
func (om *OffsetManager) AlterOffsets(ctx context.Context, name string, in api.Offsets) error {
	if err := om.noteSkip(ctx, name, &in); err != nil {
		return err
	}
	err := om.alterOffsets(ctx, name, in)
	if err == nil {
		om.noteOffsets(ctx, name, in)
	}
	return err
}

// noteOffsets adds a change of offsets to the history; none: all were deleted.
func (om *OffsetManager) noteOffsets(ctx context.Context, name string, in api.Offsets) {
	detail := "all deleted"
	if len(in.Offsets) > 0 {
		detail = text(map[string]any{"offsets": in.Offsets})
	}
	if runes := []rune(detail); len(runes) > 1000 {
		detail = string(runes[:1000]) + "…"
	}
	om.optional.noteChange(ctx, &commandv1.NoteChange{
		Kind: commandv1.ChangeKind_CHANGE_KIND_OFFSETS, Name: name, Detail: detail,
	})
}

func (om *OffsetManager) alterOffsets(ctx context.Context, name string, in api.Offsets) error {
	if len(in.Offsets) == 0 {
		return fault.New(fault.Invalid, "Partitions / offsets need to be provided for an alter offsets request")
	}
	ctx, cancel := context.WithTimeout(ctx, offsetsLimit)
	defer cancel()
	c, release, err := om.stopped(ctx, name)
	if err != nil {
		return err
	}
	defer release()
	s, err := om.kafka.storedBy(c)
	if err != nil {
		return err
	}
	if s.source != nil {
		list := make([]offset.Offset, len(in.Offsets))
		for i, o := range in.Offsets {
			if o.Partition == nil {
				return fault.New(fault.Invalid, "The partition for a source connector offset cannot be null or missing")
			}
			list[i] = offset.Offset{Partition: o.Partition, Position: o.Offset}
			if s.plugin.CheckOffset == nil {
				continue
			}
			if err := s.plugin.CheckOffset(s.resolved, connectors.Offset{Partition: o.Partition, Position: o.Offset}); err != nil {
				return fault.New(fault.Invalid, "The offset of partition %s cannot be stored: %v", text(o.Partition),
					config.NewRedactor(c.Config).Error(err))
			}
		}
		if err := s.tell(ctx, c, in); err != nil {
			return err
		}
		if err := s.source.Alter(ctx, list); err != nil {
			return fault.New(fault.Internal, "Failed to alter offsets for source connector %s: %v", name, err)
		}
		if !slices.ContainsFunc(list, func(o offset.Offset) bool { return o.Position == nil }) {
			return nil
		}
		return om.void(ctx, s.plugin, &commandv1.VoidOffsets{Connector: name}) // it may have none now
	}
	wanted, err := sinkOffsets(in)
	if err == nil {
		err = s.tell(ctx, c, in)
	}
	if err != nil {
		return err
	}
	switch err := s.group.Alter(ctx, wanted); {
	case errors.Is(err, offset.ErrNoPartition):
		return fault.New(fault.Invalid, "Failed to alter consumer group offsets for connector %s: %v", name, err)
	case err != nil:
		return fault.New(fault.Internal, "Failed to alter consumer group offsets for connector %s: %v", name, err)
	}
	void := &commandv1.VoidOffsets{Connector: name}
	for tp := range wanted {
		void.Partitions = append(void.Partitions, &commandv1.TopicPartition{Topic: tp.Topic, Partition: tp.Partition})
	}
	return om.void(ctx, s.plugin, void)
}

// tell passes a change of offsets to a connector that wants to know, before the change is stored.
func (s *offsetStore) tell(ctx context.Context, c *state.Connector, change api.Offsets) error {
	if s.plugin.AlterOffsets == nil {
		return nil
	}
	list := make([]connectors.Offset, len(change.Offsets))
	for i, o := range change.Offsets {
		list[i] = connectors.Offset{Partition: o.Partition, Position: o.Offset}
	}
	if err := s.plugin.AlterOffsets(ctx, s.resolved, list); err != nil {
		return fault.New(fault.Invalid, "The offsets of connector %s cannot be stored: %v", c.Name,
			config.NewRedactor(c.Config).Error(err))
	}
	return nil
}

// ResetOffsets forgets all offsets of a stopped connector.
func (om *OffsetManager) ResetOffsets(ctx context.Context, name string) error {
	if err := om.noteSkip(ctx, name, nil); err != nil {
		return err
	}
	err := om.resetOffsets(ctx, name)
	if err == nil {
		om.noteOffsets(ctx, name, api.Offsets{})
	}
	return err
}

func (om *OffsetManager) resetOffsets(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, offsetsLimit)
	defer cancel()
	c, release, err := om.stopped(ctx, name)
	if err != nil {
		return err
	}
	defer release()
	s, err := om.kafka.storedBy(c)
	if err != nil {
		return err
	}
	if s.plugin.AlterOffsets != nil {
		all, err := om.Offsets(ctx, name)
		if err != nil {
			return err
		}
		for i := range all.Offsets {
			all.Offsets[i].Offset = nil
		}
		if err := s.tell(ctx, c, *all); err != nil {
			return err
		}
	}
	if s.source != nil {
		if err := s.source.Reset(ctx); err != nil {
			return fault.New(fault.Internal, "Failed to reset offsets for source connector %s: %v", name, err)
		}
		om.notices.note(name, "")
		return om.void(ctx, s.plugin, &commandv1.VoidOffsets{Connector: name})
	}
	if err := s.group.Reset(ctx); err != nil {
		return fault.New(fault.Internal, "Failed to reset consumer group offsets for connector %s: %v", name, err)
	}
	om.notices.note(name, "")
	return om.void(ctx, s.plugin, &commandv1.VoidOffsets{Connector: name})
}

// void makes what a sink keeps of its own offsets, at its target or in its notes, count no more. The group's are changed before: when this fails the sink goes on from
// where it was, and the request can be repeated. Of a source it says that it may have no offsets any more.
func (om *OffsetManager) void(ctx context.Context, p *connectors.Plugin, v *commandv1.VoidOffsets) error {
	// A pipeline's step must know that a user has deleted its offsets, and not Kafka.
	if p.Kind == connectors.KindTransform && om.cluster.pipelineOf(v.Connector) == "" {
		return nil
	}
	r, err := om.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_VoidOffsets{VoidOffsets: v}})
	return errors.Join(err, r.Err)
}

// sinkOffsets reads Kafka offsets as Connect does: numbers may be text.
func sinkOffsets(in api.Offsets) (map[kafka.TopicPartition]*int64, error) {
	bad := func(format string, args ...any) (map[kafka.TopicPartition]*int64, error) {
		return nil, fault.New(fault.Invalid, format, args...)
	}
	out := map[kafka.TopicPartition]*int64{}
	for _, o := range in.Offsets {
		if o.Partition == nil {
			return bad("The partition for a sink connector offset cannot be null or missing")
		}
		topic, hasTopic := o.Partition["kafka_topic"]
		partition, hasPartition := o.Partition["kafka_partition"]
		switch {
		case !hasTopic || !hasPartition:
			return bad("The partition for a sink connector offset must contain the keys 'kafka_topic' and 'kafka_partition'")
		case topic == nil:
			return bad("Kafka topic names must be valid strings and may not be null")
		case partition == nil:
			return bad("Kafka partitions must be valid numbers and may not be null")
		}
		n, err := strconv.ParseInt(text(partition), 10, 32)
		if err != nil {
			return bad("Failed to parse the following Kafka partition value in the provided offsets: '%s'. Partition values for sink connectors need to be integers.", text(partition))
		}
		tp := kafka.TopicPartition{Topic: text(topic), Partition: int32(n)}
		if o.Offset == nil {
			out[tp] = nil
			continue
		}
		next, ok := o.Offset["kafka_offset"]
		if !ok {
			return bad("The offset for a sink connector should either be null or contain the key 'kafka_offset'")
		}
		at, err := strconv.ParseInt(text(next), 10, 64)
		if err != nil || at < 0 {
			return bad("Failed to parse the following Kafka offset value in the provided offsets: '%s'. Offset values for sink connectors need to be integers.", text(next))
		}
		out[tp] = &at
	}
	return out, nil
}

// text is a JSON value as people write it: a string without its quotes.
func text(v any) string {
	if s, ok := v.(string); ok {
		return s
	}
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	return string(b)
}
