package watch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// marksPerRetention is how often the trimmer notes the readers' offsets within the retention.
const marksPerRetention = 10

const defaultRetention = time.Hour

// retention returns how long records stay after all readers have passed them. 0 leaves them to Kafka.
func retention(p *stored.Pipeline) time.Duration {
	if p.Spec.Retention == "" && p.CanReload() {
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

func (t *trimmer) trimIfDue(ctx context.Context, s *Leader, o status.Observation) error {
	retention, now := retention(o.Pipeline), time.Now()
	if retention == 0 {
		t.refusal = nil
	}
	if retention == 0 || now.Sub(t.last) < retention/marksPerRetention || !needsNoEarlierRecords(o) {
		return nil
	}
	// The lock keeps the records that a request has just chosen for a replay.
	return s.replays.IfUnchanged(ctx, o.Pipeline, func() error { return t.trim(ctx, s.cluster, o, now) })
}

func (t *trimmer) trim(ctx context.Context, c stored.Cluster, o status.Observation, now time.Time) error {
	t.last = now
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	passed, err := stored.PassedOffsets(ctx, admin, o.Pipeline)
	if err != nil {
		return err
	}
	maps.DeleteFunc(passed, func(topic string, _ int64) bool { return len(c.Readers(topic)) > 0 })
	due := t.due(mark{now, passed}, retention(o.Pipeline))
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
func needsNoEarlierRecords(o status.Observation) bool {
	isHeld := func(t api.TableProgress) bool {
		hasFailure := t.State == api.TableSuspended || t.Cause != "" // a table with parked keys is streaming
		return hasFailure || t.State == api.TablePaused || t.State == api.TableCatchingUp
	}
	for _, m := range o.With(api.RoleTarget) {
		var tables []api.TableProgress
		for _, task := range o.Reports[m.Name].Tasks {
			tables = append(tables, task.Tables...)
		}
		if !o.Runs(m) || len(tables) == 0 || slices.ContainsFunc(tables, isHeld) {
			return false
		}
	}
	return true
}
