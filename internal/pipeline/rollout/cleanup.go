package rollout

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/finished"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

// forgetContracts deletes the contracts under a pipeline's name, so that its successor inherits no
// acceptance. It runs at both the deletion and the creation, either of which may find Kafka down.
func (s *Runner) forgetContracts(ctx context.Context, name string) {
	s.forgetNotes(ctx, contracts.Owner(name))
}

func (s *Runner) forgetNotes(ctx context.Context, owner string) {
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	notes, _ := s.cluster.SinkNotes(ctx, owner)
	var deletions []connectors.Note
	for note := range notes {
		deletions = append(deletions, connectors.Note{Name: note})
	}
	if len(deletions) > 0 {
		_ = s.cluster.SaveNotes(ctx, owner, deletions)
	}
}

// topicCleaner removes the topics and records that a pipeline no longer needs.
type topicCleaner struct {
	cluster stored.Cluster
	live    *live.Pipelines
}

// strandedReaders names the connectors that still read a topic of deleted members.
func (s topicCleaner) strandedReaders(topic string) (left []api.Leftover) {
	for _, reader := range s.cluster.Readers(topic) {
		left = append(left, api.Leftover{
			Message: fmt.Sprintf("Topic %s gets no more records. It stays, because connector %s reads it.", topic, reader),
			Fix:     planning.FixForReaders,
		})
	}
	return left
}

// cleanTargets removes the offsets and side tables of stopped sinks. These are harmless, so a failure is only reported.
func cleanTargets(ctx context.Context, p *stored.Pipeline) (left []api.Leftover) {
	sinks := p.With(api.RoleTarget)
	errs := make([]error, len(sinks))
	var cleaning sync.WaitGroup
	for i, m := range sinks { // at once, because each target that hangs takes CleanTime
		cleaning.Go(func() { errs[i] = cleanMember(ctx, m) })
	}
	cleaning.Wait()
	for i, m := range sinks {
		if err := errs[i]; err != nil {
			left = append(left, api.Leftover{
				Message: fmt.Sprintf("The target %q still has this pipeline's progress: %v", m.Part, err),
				Fix:     "Drop its tables " + definition.OwnTables + " when no pipeline or connector writes there any more.",
			})
		}
	}
	return left
}

// cleanMember removes the objects of a stopped source or sink from its database.
func cleanMember(ctx context.Context, m stored.Member) error {
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	return m.Call(func(p *connectors.Plugin, resolved definition.Settings) error {
		var task any
		if m.Role == api.RoleSource {
			task = p.NewSource()
		} else {
			task = p.NewSink()
		}
		if cleaner, ok := task.(connectors.Cleaner); ok {
			return cleaner.Clean(ctx, resolved)
		}
		return nil
	})
}

// releaseTopics deletes the topics of deleted connectors if remove is set. It returns the topics
// that remain. Nobody trims these any more, so Kafka's retention applies to them.
func (s topicCleaner) releaseTopics(ctx context.Context, p *stored.Pipeline, remove bool) (left []api.Leftover) {
	ctx, cancel := context.WithTimeout(ctx, kafka.TopicChangeLimit)
	defer cancel()
	for _, m := range p.Members { // most have no such topic, so it is never listed as left
		if m.Config[config.ParkSecret] != "" && remove {
			_ = s.cluster.DeleteTopic(ctx, parked.Topic(m.Topic()))
		}
		if _, hasFunction := status.HostedBy(p, m); hasFunction && remove {
			_ = s.cluster.DeleteTopic(ctx, finished.Topic(s.cluster.StateTopic(m.Name)))
		}
	}
	for _, topic := range s.live.TopicsOf(p) {
		readers := s.strandedReaders(topic)
		if len(readers) > 0 || !remove {
			_ = s.cluster.ExpireTopic(ctx, topic) // the user is told to delete it
		}
		if len(readers) > 0 {
			left = append(left, readers...)
			continue
		}
		message := fmt.Sprintf("Topic %s is no longer used.", topic)
		if remove {
			err := s.cluster.DeleteTopic(ctx, topic)
			if err == nil {
				continue
			}
			message += fmt.Sprintf(" Kafka has not deleted it: %v.", err)
		}
		left = append(left, api.Leftover{Message: message, Fix: "Delete it with Kafka's tools."})
	}
	return left
}

// releaseTargets tells the targets that a pipeline was deleted. It must run before cleanTargets.
func releaseTargets(ctx context.Context, p *stored.Pipeline) (left []api.Leftover) {
	for _, m := range p.With(api.RoleTarget) {
		if m.AsTarget().Events || m.AsTarget().Log {
			continue
		}
		if err := releaseTables(ctx, m, p.CutOver); err != nil {
			left = append(left, api.Leftover{
				Message: fmt.Sprintf("The target %q still records the pipeline as the owner of its tables: %v", m.Part, err),
				Fix:     "A pipeline with another name needs the take_over that its plan names.",
			})
		}
	}
	return left
}

func releaseTables(ctx context.Context, m stored.Member, cutOver bool) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTime)
	defer cancel()
	if cutOver { // its record in the target may be missing
		if err := m.RecordCutover(ctx, guard.HandedOver); err != nil {
			return err
		}
	}
	return stored.CallAs(m, func(sink contract.TableReleaser, c definition.Settings) error {
		return sink.ReleaseTables(ctx, c)
	})
}

// releaseTime bounds the wait for a target that is down when its pipeline is deleted.
const releaseTime = 10 * time.Second
