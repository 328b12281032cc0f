package watch

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/kafkaconf"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// The pause between two checks of the replicas doubles while they find nothing. Tasks create most
// topics soon after a change of the pipeline.
const shortestReplicaPause, longestReplicaPause = 5 * time.Second, 5 * time.Minute

// replicaWatch notes the topics of a pipeline that have too few replicas. That is no problem in the
// status, because the pipeline works.
type replicaWatch struct {
	index uint64
	last  time.Time
	pause time.Duration
}

func (w *replicaWatch) check(
	ctx context.Context, c stored.Cluster, o status.Observation, b *live.Board, now time.Time,
) error {
	if o.Index != w.index {
		w.index, w.last, w.pause = o.Index, now, shortestReplicaPause
	}
	if now.Sub(w.last) < w.pause {
		return nil
	}
	w.last, w.pause = now, min(2*w.pause, longestReplicaPause)
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	config := c.Kafka()
	admin, err := kafka.NewAdmin(ctx, config)
	if err != nil {
		return err
	}
	defer admin.Close()
	advice, err := writtenTopics(o, config).CheckReplicas(ctx, admin)
	if err != nil {
		return err
	}
	var notes []string
	for _, a := range advice {
		notes = append(notes, a.Message+" "+a.Fix)
		w.pause = 2 * shortestReplicaPause // the note should end soon after the fix
	}
	b.SetReplicaNotes(notes)
	return nil
}

// writtenTopics returns the topics of the pipeline, and those of the cluster on which it depends.
func writtenTopics(o status.Observation, config kafka.Config) *kafkaconf.Needs {
	offsetsTopic := ""
	if config.Cluster != nil {
		offsetsTopic = config.Cluster.OffsetsTopic
	}
	kinds := map[string]connectors.Kind{
		api.RoleSource: connectors.KindSource, api.RoleStep: connectors.KindTransform, api.RoleTarget: connectors.KindSink,
	}
	needs := kafkaconf.ClusterNeeds(config.Names, "", offsetsTopic)
	for _, m := range o.Members {
		needs.Add(m.Name, kinds[m.Role], m.Config)
		needs.AddReported(m.Config, o.Reports[m.Name].Tasks)
	}
	return needs
}
