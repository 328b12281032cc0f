package pipeline

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

const (
	defaultRetention = time.Hour
	// shortestRetention gives a sink the time to report a table that it has begun to hold back.
	shortestRetention = 10 * time.Second
	// marksPerRetention is how often the trimmer notes the readers' offsets within the retention.
	marksPerRetention = 10
)

func checkRetention(text string) error {
	if d, err := time.ParseDuration(text); text != "" && text != "off" && (err != nil || d < shortestRetention) {
		return invalid("retention", "write a duration of at least %v, such as 24h, or off", shortestRetention)
	}
	return nil
}

// retention returns how long records stay after all readers have passed them. 0 leaves them to Kafka.
func (p *Pipeline) retention() time.Duration {
	if p.Spec.Retention == "" && p.Heals && p.canReload() {
		return defaultRetention
	}
	d, _ := time.ParseDuration(p.Spec.Retention) // off gives 0
	return d
}

// trimmer deletes the records of a pipeline's topics that all readers have passed a while ago.
type trimmer struct {
	marks []mark // oldest first
	last  time.Time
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
		Fix: "Allow Millrace to delete records of the topic, and wait for a tenth of the retention. " +
			"Or apply the pipeline with retention: off.",
	}}
}

// mark has, for each topic, an offset that all its readers had committed at a time.
type mark struct {
	at     time.Time
	passed map[string]int64
}

func (t *trimmer) trimIfDue(ctx context.Context, s *Service, o observation) error {
	retention, now := o.retention(), time.Now()
	if retention == 0 {
		t.refusal = nil
	}
	if retention == 0 || now.Sub(t.last) < retention/marksPerRetention || !o.needsNoEarlierRecords() {
		return nil
	}
	// The lock keeps the records that a request has just chosen for a replay.
	return s.ifUnchanged(ctx, o.Pipeline, func() error { return t.trim(ctx, s.cluster, o, now) })
}

func (t *trimmer) trim(ctx context.Context, c Cluster, o observation, now time.Time) error {
	t.last = now
	ctx, cancel := context.WithTimeout(ctx, cleanTime)
	defer cancel()
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	passed, err := passedOffsets(ctx, admin, o.Pipeline)
	if err != nil {
		return err
	}
	maps.DeleteFunc(passed, func(topic string, _ int64) bool { return len(c.Readers(topic)) > 0 })
	due := t.due(mark{now, passed}, o.retention())
	for _, topic := range slices.Sorted(maps.Keys(due)) {
		err = cmp.Or(err, admin.DeleteRecords(ctx, topic, map[int32]int64{0: due[topic]}))
	}
	if len(due) > 0 && (err == nil || kafka.Denied(err)) {
		t.refusal = err
	}
	return err
}

// due adds a mark, and returns the offsets before which the topics need no records.
func (t *trimmer) due(latest mark, retention time.Duration) map[string]int64 {
	t.marks = append(t.marks, latest)
	young := slices.IndexFunc(t.marks, func(m mark) bool { return latest.at.Sub(m.at) < retention })
	if young == 0 {
		return nil
	}
	before := map[string]int64{}
	for topic, offset := range t.marks[young-1].passed {
		for _, later := range t.marks[young:] { // a reader may have gone back, or the topic may be a new one
			offset = min(offset, later.passed[topic])
		}
		// One record stays: after a crash, the embedded broker finds a partition's end in its last file.
		if offset > 1 {
			before[topic] = offset - 1
		}
	}
	t.marks = t.marks[young:]
	return before
}

// needsNoEarlierRecords reports whether all sinks say that they hold no table back. The changes of
// such a table lie before the sink's offset.
func (o observation) needsNoEarlierRecords() bool {
	isHeld := func(t api.TableProgress) bool {
		hasFailure := t.State == api.TableSuspended || t.Cause != "" // a table with parked keys is streaming
		return hasFailure || t.State == api.TablePaused || t.State == api.TableCatchingUp
	}
	for _, m := range o.With(api.RoleTarget) {
		var tables []api.TableProgress
		for _, task := range o.reports[m.Name].Tasks {
			tables = append(tables, task.Tables...)
		}
		if !o.runs(m) || len(tables) == 0 || slices.ContainsFunc(tables, isHeld) {
			return false
		}
	}
	return true
}

// passedOffsets returns, for each topic of a pipeline, the lowest offset that a reader has committed.
func passedOffsets(ctx context.Context, admin *kafka.Admin, p *Pipeline) (map[string]int64, error) {
	passed := map[string]int64{}
	for _, m := range p.Members {
		if m.Role == api.RoleSource {
			continue
		}
		offsets, err := admin.GroupOffsets(ctx, admin.Names().Group(m.Name, m.Config[config.GroupOverride]))
		if err != nil {
			return nil, err
		}
		for _, topic := range m.inputs() {
			lowest, known := passed[topic]
			if !known {
				lowest = math.MaxInt64
			}
			passed[topic] = min(lowest, offsets[kafka.TopicPartition{Topic: topic}])
		}
	}
	return passed, nil
}
