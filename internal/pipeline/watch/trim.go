package watch

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	defaultRetention = time.Hour
	// kafkaRetention is Kafka's own default, for brokers that have none or do not tell it.
	kafkaRetention = 7 * 24 * time.Hour
	// marksNote keeps the marks for the next leader. Otherwise each election would begin a long
	// retention anew.
	marksNote = "marks"
)

// retention returns how long delivered records stay. 0 stands for off: as long as Kafka would keep
// them.
func retention(p *stored.Pipeline) time.Duration {
	if p.Spec.Retention == "" && p.CanReload() {
		return defaultRetention
	}
	d, _ := time.ParseDuration(p.Spec.Retention) // off gives 0
	return d
}

// trimmer deletes the records of a pipeline's topics that were delivered a while ago.
type trimmer struct {
	marks map[string]backlog.Marks // nil until the stored ones are read
	// next is the time of the next round, unless the pipeline's index changes.
	next  time.Time
	index uint64
	// refusal is Kafka's denial of a deletion, until one succeeds.
	refusal error
}

// problems returns a warning while Kafka does not delete the records.
func (t *trimmer) problems() []api.PipelineProblem {
	if t.refusal == nil {
		return nil
	}
	return []api.PipelineProblem{{
		Severity: api.SeverityWarning, Code: string(connectors.CodeLeftover), Part: "retention",
		Message: "Kafka keeps records beyond the pipeline's retention: " + t.refusal.Error(),
		Fix:     "Allow Millrace to delete records of the topic, and wait for a tenth of the retention.",
	}}
}

func (t *trimmer) trimIfDue(ctx context.Context, s *Leader, o status.Observation) error {
	now := time.Now()
	if now.Before(t.next) && o.Index == t.index {
		return nil
	}
	// The lock keeps the records that a request has just chosen for a replay.
	return s.replays.IfUnchanged(ctx, o.Pipeline, func() error {
		pause := min(cmp.Or(retention(o.Pipeline), defaultRetention), defaultRetention) / backlog.MarksPerRetention
		t.next, t.index = now.Add(pause), o.Index
		ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
		defer cancel()
		return t.trim(ctx, s.cluster, o, now)
	})
}

func (t *trimmer) trim(ctx context.Context, c stored.Cluster, o status.Observation, now time.Time) error {
	state, err := c.Backlog(ctx, o.Pipeline)
	if err != nil || len(state.Topics) == 0 {
		t.next = now.Add(min(t.next.Sub(now), shortestReplicaPause)) // the tasks are about to create the topics
		return err
	}
	owner := stored.RetentionOwner(o.Spec.Name)
	notes, err := c.SinkNotes(ctx, owner)
	if err != nil {
		return err
	}
	if t.marks == nil {
		t.marks = map[string]backlog.Marks{}
		_ = json.Unmarshal(notes[marksNote], &t.marks) // without them, the records only stay longer
	}
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	delivered, needsNote := state.Delivered(), false
	maps.DeleteFunc(t.marks, func(topic string, _ backlog.Marks) bool { return delivered[topic] == 0 })
	for _, topic := range slices.Sorted(maps.Keys(delivered)) {
		keep := retentionOf(ctx, c, admin, o.Pipeline, topic, notes)
		if keep < 0 {
			continue
		}
		if due := now.Add(keep / backlog.MarksPerRetention); due.Before(t.next) {
			t.next = due
		}
		first := state.Topics[topic].First
		if !t.marks[topic].IsDue(now, keep) || hasHaltedSink(o, topic) {
			continue
		}
		var before int64
		t.marks[topic], before = t.marks[topic].Add(backlog.Mark{At: now, Delivered: delivered[topic]}, keep)
		needsNote = needsNote || keep >= defaultRetention && backlog.Removable(delivered[topic]) > first
		if before > first {
			failure := admin.DeleteRecords(ctx, topic, map[int32]int64{0: before})
			if failure == nil || kafka.Denied(failure) {
				t.refusal = cmp.Or(failure, err)
			}
			err = cmp.Or(err, failure)
		}
	}
	if needsNote {
		value, _ := json.Marshal(t.marks) // it has only times and numbers
		err = cmp.Or(err, c.SaveNotes(ctx, owner, []connectors.Note{{Name: marksNote, Value: value}}))
	}
	return err
}

// retentionOf returns how long a topic keeps its delivered records. It is negative for no limit.
// Nobody knows the place of a reader outside the pipeline, so such a reader gets the time that
// Kafka would give it.
func retentionOf(
	ctx context.Context, c stored.Cluster, admin *kafka.Admin, p *stored.Pipeline, topic string,
	notes map[string]json.RawMessage,
) time.Duration {
	own := retention(p)
	if own > 0 && len(c.Readers(topic)) == 0 {
		return own
	}
	var kafkas time.Duration
	for _, source := range p.With(api.RoleSource) {
		chosen := kafka.ParseRetention(source.Config[keyAcceptedRetention])
		if chosen < 0 {
			return chosen
		}
		kafkas = max(kafkas, chosen)
	}
	kafkas = max(kafkas, kafka.ParseRetention(string(notes[formerRetentionNote+topic])))
	if kafkas == 0 {
		kafkas = admin.DefaultRetention(ctx, topic)
	}
	if kafkas <= 0 { // such brokers may limit the bytes instead, which no longer applies to this topic
		kafkas = kafkaRetention
	}
	return max(own, kafkas, choreEvery*backlog.MarksPerRetention)
}

// hasHaltedSink reports whether a sink of a topic does not run. Its target may come back from a
// backup, and then needs the records within the retention before the outage.
func hasHaltedSink(o status.Observation, topic string) bool {
	return slices.ContainsFunc(o.With(api.RoleTarget), func(m stored.Member) bool {
		return slices.Contains(m.Inputs(), topic) && !o.Runs(m)
	})
}
