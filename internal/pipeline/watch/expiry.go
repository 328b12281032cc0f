package watch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	// formerRetentionNote, with a topic, names the note of the retention.ms that the leader has
	// replaced.
	formerRetentionNote = "former/"
	// keyAcceptedRetention in a source's config accepts a limit where the brokers allow nothing
	// else.
	keyAcceptedRetention = "topic.creation.default." + kafka.RetentionMS

	longestExpiryPause, refusedExpiryPause = 5 * time.Minute, 30 * time.Second
)

// expiryGuard keeps Kafka's own retention from deleting a pipeline's records.
type expiryGuard struct {
	index uint64
	last  time.Time
	pause time.Duration
	// refusals has the cause for each topic whose retention stays limited.
	refusals map[string]error
}

// check gives the topics unlimited retention. Its pauses double, because tasks create most topics
// soon after a change of the pipeline.
func (g *expiryGuard) check(ctx context.Context, c stored.Cluster, p *stored.Pipeline, now time.Time) error {
	if p.Index != g.index {
		g.index, g.pause = p.Index, 0
	}
	if now.Sub(g.last) < g.pause {
		return nil
	}
	g.last, g.pause = now, min(max(2*g.pause, choreEvery), longestExpiryPause)
	isSettled, err := g.lift(ctx, c, p)
	if !isSettled {
		g.pause = min(g.pause, refusedExpiryPause)
	}
	return err
}

// lift reports whether all topics exist, and none awaits a user's change of its retention.
func (g *expiryGuard) lift(ctx context.Context, c stored.Cluster, p *stored.Pipeline) (isSettled bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return false, err
	}
	defer admin.Close()
	existing, err := admin.Topics(ctx)
	if err != nil {
		return false, err
	}
	refusals, hasAll := map[string]error{}, true
	for _, topic := range p.TrimmedTopics(c.TopicPrefix()) {
		if !slices.Contains(existing, topic) {
			hasAll = false
			continue
		}
		err := keepRecords(ctx, c, admin, p, topic)
		if err != nil && !errors.Is(err, kafka.ErrRefused) {
			return false, err
		}
		if err != nil && !acceptsRetention(p) {
			refusals[topic] = err
		}
	}
	g.refusals = refusals
	return hasAll && len(refusals) == 0, nil
}

func keepRecords(ctx context.Context, c stored.Cluster, admin *kafka.Admin, p *stored.Pipeline, topic string) error {
	settings, err := admin.TopicSettings(ctx, topic)
	if err != nil && !errors.Is(err, kafka.ErrRefused) || kafka.KeepsRecords(settings) {
		return err
	}
	if err := admin.KeepRecords(ctx, topic); err != nil {
		return err
	}
	former := settings[kafka.RetentionMS]
	if kafka.ParseRetention(former) == 0 {
		return nil
	}
	// With retention: off, delivered records still stay for that time.
	note := connectors.Note{Name: formerRetentionNote + topic, Value: json.RawMessage(former)}
	return c.SaveNotes(ctx, stored.RetentionOwner(p.Spec.Name), []connectors.Note{note})
}

func acceptsRetention(p *stored.Pipeline) bool {
	return slices.ContainsFunc(p.With(api.RoleSource), func(m stored.Member) bool {
		return m.Config[keyAcceptedRetention] != ""
	})
}

// waitFor makes a source wait if Kafka could delete changes that no load can replace.
func (g *expiryGuard) waitFor(p *stored.Pipeline, source stored.Member) (wait backlog.Wait) {
	for _, chain := range p.Chains() {
		need := p.RouteOf(chain).Need()
		if chain.Source().Name != source.Name || need == backlog.NoNeed {
			continue
		}
		for _, writer := range chain {
			if err := g.refusals[writer.Topic()]; err != nil {
				wait = cmp.Or(wait, backlog.Wait{
					Code: string(connectors.CodeTopicExpires), Fix: expiryFix(writer.Topic()),
					Message: fmt.Sprintf("The source waits, because Kafka would delete the changes for the target %q "+
						"during a long outage: %v", chain.Sink().Part, err),
				})
			}
		}
	}
	return wait
}

// problems returns a warning for each topic whose records can expire.
func (g *expiryGuard) problems() (list []api.PipelineProblem) {
	for _, topic := range slices.Sorted(maps.Keys(g.refusals)) {
		list = append(list, api.PipelineProblem{
			Severity: api.SeverityWarning, Code: string(connectors.CodeTopicExpires), Part: "retention",
			Message: "Kafka deletes undelivered records during a long outage: " + g.refusals[topic].Error(),
			Fix:     expiryFix(topic),
		})
	}
	return list
}

func expiryFix(topic string) string {
	return "Allow Millrace AlterConfigs on the topic, or run kafka-configs --alter --topic " + topic +
		" --add-config retention.ms=-1,retention.bytes=-1. If the brokers allow no such value, accept their " +
		"limit: set " + keyAcceptedRetention + " in the source's config."
}
