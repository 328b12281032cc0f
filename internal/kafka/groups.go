package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/IBM/sarama"
)

// GroupOffsets returns the offsets of GroupCommitted alone.
func (a *Admin) GroupOffsets(ctx context.Context, group string) (map[TopicPartition]int64, error) {
	found, err := a.GroupCommitted(ctx, group)
	if err != nil {
		return nil, err
	}
	out := make(map[TopicPartition]int64, len(found))
	for tp, c := range found {
		out[tp] = c.Offset
	}
	return out, nil
}

// Committed is a group's offset of a partition, with the text that it was stored with.
type Committed struct {
	Offset int64
	Note   string
}

// NoteUnread is the note of an offset at which a new connector begins.
const NoteUnread = "unread"

// GroupCommitted returns a group's offsets, or ErrForeign if another cluster has committed one. It waits for open
// transactions that hold offsets of the group. It waits for each partition separately, because among many busy tasks
// one always has an open transaction.
func (a *Admin) GroupCommitted(ctx context.Context, group string) (map[TopicPartition]Committed, error) {
	decided := map[TopicPartition]Committed{}
	for {
		unstable, err := a.groupOffsets(ctx, group, decided)
		if err != nil {
			return nil, fmt.Errorf("cannot read offsets of group %s: %w", group, onGroup.needs("Read", group, err))
		}
		if !unstable {
			maps.DeleteFunc(decided, func(_ TopicPartition, c Committed) bool { return c.Offset < 0 })
			return decided, a.unmark(ctx, group, decided)
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("cannot read offsets of group %s: an open transaction contains some of them: %w",
				group, ctx.Err())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// unmark removes the clusters' marks from the notes of a group. It returns ErrForeign for another cluster's mark.
func (a *Admin) unmark(ctx context.Context, group string, offsets map[TopicPartition]Committed) error {
	checked := ""
	for tp, c := range offsets {
		mark, note := splitNote(c.Note)
		offsets[tp] = Committed{c.Offset, note}
		if mark != checked {
			if err := a.cluster.checkGroup(ctx, group, mark); err != nil {
				return err
			}
			checked = mark
		}
	}
	return nil
}

// guardGroup returns ErrForeign if another cluster has offsets in a group.
func (a *Admin) guardGroup(ctx context.Context, group string) error {
	if a.cluster == nil {
		return nil
	}
	_, err := a.GroupCommitted(ctx, group)
	return err
}

// groupOffsets adds what is decided, -1 for no offset, and reports whether a partition has never been.
func (a *Admin) groupOffsets(
	ctx context.Context, group string, decided map[TopicPartition]Committed,
) (unstable bool, err error) {
	resp, err := settled(ctx, a, func() (*sarama.OffsetFetchResponse, error) {
		b, err := a.client.Coordinator(group)
		if err != nil {
			return nil, err
		}
		req := sarama.NewOffsetFetchRequest(sarama.V2_8_0_0, group, nil)
		req.RequireStable = true
		resp, err := b.FetchOffset(req)
		if err == nil && resp.Err == sarama.ErrGroupIDNotFound {
			// A group that nobody has committed to: Kafka says nothing, the embedded broker says so.
			return &sarama.OffsetFetchResponse{}, nil
		}
		if err == nil && resp.Err != sarama.ErrNoError {
			_ = a.client.RefreshCoordinator(group)
			return nil, resp.Err
		}
		return resp, err
	})
	if err != nil {
		return false, err
	}
	for topic, parts := range resp.Blocks {
		for n, b := range parts {
			tp := TopicPartition{topic, n}
			switch b.Err {
			case unstableOffsetCommit:
				_, known := decided[tp]
				unstable = unstable || !known
			case sarama.ErrNoError:
				decided[tp] = Committed{b.Offset, b.Metadata}
			default:
				return false, kerror(b.Err)
			}
		}
	}
	return unstable, nil
}

// unstableOffsetCommit is code 88: a transaction that commits this offset is not decided yet.
const unstableOffsetCommit sarama.KError = 88

// CommitGroupOffsets stores a group's offsets without being a member of it. Each offset is the next one to read.
func (a *Admin) CommitGroupOffsets(ctx context.Context, group string, offsets map[TopicPartition]int64) error {
	if err := a.guardGroup(ctx, group); err != nil {
		return err
	}
	list := make(map[TopicPartition]Committed, len(offsets))
	for tp, o := range offsets {
		list[tp] = Committed{Offset: o}
	}
	return a.CommitGroup(ctx, group, list)
}

// CommitGroup is CommitGroupOffsets with notes. It does not look for offsets of other clusters: the caller must have
// read the group.
func (a *Admin) CommitGroup(ctx context.Context, group string, list map[TopicPartition]Committed) error {
	mark, err := a.cluster.id(ctx)
	if err != nil {
		return err
	}
	byTopic := map[string]map[int32]sarama.OffsetAndMetadata{}
	for tp, c := range list {
		if byTopic[tp.Topic] == nil {
			byTopic[tp.Topic] = map[int32]sarama.OffsetAndMetadata{}
		}
		byTopic[tp.Topic][tp.Partition] = sarama.OffsetAndMetadata{
			Offset: c.Offset, Metadata: markNote(mark, c.Note), LeaderEpoch: -1,
		}
	}
	// A coordinator that has just started or moved rejects commits for a moment.
	rejected, err := settled(ctx, a, func() (*TopicPartition, error) { return a.commitOnce(group, byTopic) })
	if rejected != nil {
		return fmt.Errorf("cannot commit offset of %s-%d in group %s: %w", rejected.Topic, rejected.Partition, group,
			onGroup.needs("Read", group, onTopic.needs("Read", rejected.Topic, err)))
	}
	if err != nil {
		return fmt.Errorf("cannot commit offsets of group %s: %w", group, onGroup.needs("Read", group, err))
	}
	return nil
}

// commitOnce sends one commit. If the error concerns a partition, it also returns that partition.
func (a *Admin) commitOnce(
	group string, byTopic map[string]map[int32]sarama.OffsetAndMetadata,
) (*TopicPartition, error) {
	resp, err := a.admin.AlterConsumerGroupOffsets(group, byTopic, nil)
	if err != nil {
		return nil, err
	}
	for topic, parts := range resp.Errors {
		for n, code := range parts {
			if code != sarama.ErrNoError {
				_ = a.client.RefreshCoordinator(group) // if this fails, so does the next attempt
				return &TopicPartition{topic, n}, code
			}
		}
	}
	return nil, nil
}

// DeleteGroupOffset forgets a group's offset of one partition; one that is not there is no error.
func (a *Admin) DeleteGroupOffset(ctx context.Context, group string, tp TopicPartition) error {
	if err := a.guardGroup(ctx, group); err != nil {
		return err
	}
	_, err := within(ctx, a, func() (struct{}, error) {
		return struct{}{}, a.admin.DeleteConsumerGroupOffset(group, tp.Topic, tp.Partition)
	})
	if err != nil && !errors.Is(err, sarama.ErrGroupIDNotFound) {
		return fmt.Errorf("cannot delete the offset of %s-%d in group %s: %w", tp.Topic, tp.Partition, group,
			onGroup.needs("Delete", group, err))
	}
	return nil
}

// GroupMembers counts the members of a group. While a group has members, Kafka accepts offsets only from them.
func (a *Admin) GroupMembers(ctx context.Context, group string) (int, error) {
	groups, err := within(ctx, a, func() ([]*sarama.GroupDescription, error) {
		return a.admin.DescribeConsumerGroups([]string{group})
	})
	if err != nil || len(groups) == 0 {
		return 0, onGroup.needs("Read", group, err)
	}
	return len(groups[0].Members), nil
}

// DeleteGroup deletes a group with its offsets; one that is not there is no error.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	if err := a.guardGroup(ctx, group); err != nil {
		return err
	}
	_, err := within(ctx, a, func() (struct{}, error) { return struct{}{}, a.admin.DeleteConsumerGroup(group) })
	if errors.Is(err, sarama.ErrGroupIDNotFound) {
		return nil
	}
	return onGroup.needs("Delete", group, err)
}
