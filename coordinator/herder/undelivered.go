package herder

import (
	"context"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Backlog implements stored.Cluster.
func (c pipelineCluster) Backlog(ctx context.Context, p *stored.Pipeline) (state backlog.State, err error) {
	var further []backlog.Reader
	if topic := p.ReportsInput(c.TopicPrefix()); topic != "" {
		reader, err := c.placeInReports(ctx, p.With(api.RoleSource)[0].Name, topic)
		if err != nil {
			return state, err
		}
		further = append(further, reader)
	}
	err = c.kafka.withAdmin(ctx, func(admin *kafka.Admin) (err error) {
		state, err = stored.ReadBacklog(ctx, c, admin, p, further...)
		return err
	})
	return state, err
}

// placeInReports returns the place of a carrier's source, which has no consumer group. Its source
// offset is that of the last record that it has stored.
func (c pipelineCluster) placeInReports(ctx context.Context, source, topic string) (backlog.Reader, error) {
	reader := backlog.Reader{Name: source, Topic: topic}
	offsets, err := c.offsets.Offsets(ctx, source)
	if err != nil {
		return reader, err
	}
	for _, o := range offsets.Offsets {
		last, err := strconv.ParseInt(fmt.Sprint(o.Offset["offset"]), 10, 64)
		if err == nil && o.Partition["topic"] == topic {
			reader.Next = last + 1
		}
	}
	return reader, nil
}

// ExpireTopic implements stored.Cluster.
func (c pipelineCluster) ExpireTopic(ctx context.Context, topic string) error {
	return c.kafka.withAdmin(ctx, func(admin *kafka.Admin) error { return admin.ExpireRecords(ctx, topic) })
}
