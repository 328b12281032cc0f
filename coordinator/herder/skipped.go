package herder

import (
	"context"
	"strings"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

// pipelineOf returns the name of a connector's pipeline, or "" if it has none.
func (cv clusterView) pipelineOf(connector string) (name string) {
	cv.View(func(s *state.State) { name = s.PipelineOf(connector) })
	return name
}

// noteSkip marks a pipeline if a change of offsets makes its sink or step skip records. A nil
// change deletes all offsets. It runs first, so that a crash cannot leave a gap without a mark.
func (om *OffsetManager) noteSkip(ctx context.Context, name string, change *api.Offsets) error {
	pipeline := om.cluster.pipelineOf(name)
	if pipeline == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, offsetsLimit)
	defer cancel()
	c, release, err := om.stopped(ctx, name)
	if err != nil {
		return err
	}
	skips, err := om.wouldSkip(ctx, c, change)
	release() // storing the pipeline waits for the claims on its members
	if err != nil || !skips {
		return err
	}
	return om.markSkipped(ctx, pipeline, name)
}

func (om *OffsetManager) wouldSkip(ctx context.Context, c *state.Connector, change *api.Offsets) (bool, error) {
	s, err := om.kafka.storedBy(c)
	if err != nil || s.group == nil {
		return false, err
	}
	var named map[kafka.TopicPartition]*int64
	if change != nil {
		if named, err = sinkOffsets(*change); err != nil {
			return false, err
		}
	}
	wanted := map[kafka.TopicPartition]*int64{}
	for topic := range strings.SplitSeq(c.Config[config.Topics], ",") {
		tp := kafka.TopicPartition{Topic: topic} // a stream topic has one partition
		if next, ok := named[tp]; ok || change == nil {
			wanted[tp] = next
		}
	}
	skips, err := s.group.WouldSkip(ctx, wanted)
	if err != nil {
		return false, fault.New(fault.Internal, "Failed to retrieve the offsets of connector %s: %v", c.Name, err)
	}
	return skips, nil
}
