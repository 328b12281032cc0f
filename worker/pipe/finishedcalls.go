package pipe

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/function/finished"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

const (
	// loadTimeout and saveTimeout bound the work with the topic, whose failure only repeats calls.
	loadTimeout, saveTimeout = 30 * time.Second, 4 * time.Second
	// The results of an earlier task end after missesMax messages without one, or when the task has
	// stored everything and has used none for unusedMax.
	missesMax, unusedMax = 2 * dispatch.WindowMax, time.Minute
)

// finishedCalls keeps the results of a slow step across a planned stop; see package finished.
// It is safe for concurrent use. A nil finishedCalls keeps nothing.
type finishedCalls struct {
	deps  runner.Deps
	topic string
	// isSerial is true if any call may depend on all earlier ones, through keyed state.
	isSerial bool
	// loadedEnd is the offset after the loaded results while the topic still has them, or 0.
	// It is always 0 in a spread task, which must not delete the results of slower tasks.
	loadedEnd atomic.Int64

	mu      sync.Mutex // guards the rest
	results finished.Results
	inputs  inputHasher
	order   ordering
	// called has the keys that have needed a call in this task. Their later changes need one too, so
	// that a service ends with each key's newest change (I4).
	called map[dispatch.Key]bool
	misses int
	// usedAt is the time of the first message, or of the latest one with a result.
	usedAt time.Time
}

// loadFinishedCalls returns nil for a step that keeps no results. A destination keeps none, because
// a replay must call it again. A source needs a secret, because its input is in no topic.
func loadFinishedCalls(ctx context.Context, d runner.Deps, o *Options) *finishedCalls {
	isProtected := d.Settings.Stream == "" || d.Settings.ParkSecret != ""
	isHelper := d.Task > 0 && !d.IsSpread
	if isStep := o.Program && !o.Destination && d.Pipeline != ""; !isStep || !isProtected || isHelper {
		return nil
	}
	k := &finishedCalls{
		deps: d, topic: finished.Topic(keyed.Changelog(d.Kafka.Names.Group(d.Connector, ""))), isSerial: o.State != nil,
		inputs: newInputHasher(d), order: ordering{converters: d.Converters, columns: o.OrderBy},
		called: map[dispatch.Key]bool{},
	}
	err := k.withAdmin(ctx, loadTimeout, func(ctx context.Context, admin *kafka.Admin) error {
		foreign, err := topicsOfOtherTasks(ctx, d, admin)
		if err != nil {
			return err
		}
		end, err := k.results.Load(ctx, d.Kafka, admin, k.topic, foreign)
		if !d.IsSpread {
			k.loadedEnd.Store(end)
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		d.Logger.Warn("cannot load the step's finished calls; some may be repeated", "topic", k.topic, "err", err)
	}
	return k
}

// topicsOfOtherTasks returns the input topics that a spread task leaves to its siblings.
func topicsOfOtherTasks(ctx context.Context, d runner.Deps, admin *kafka.Admin) ([]string, error) {
	if !d.IsSpread {
		return nil, nil
	}
	own, err := d.Input(ctx, admin)
	isOwn := func(topic string) bool { return slices.Contains(own, kafka.TopicPartition{Topic: topic}) }
	return slices.DeleteFunc(slices.Clone(d.Settings.Topics), isOwn), err
}

func (k *finishedCalls) withAdmin(ctx context.Context, limit time.Duration,
	use func(context.Context, *kafka.Admin) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	admin, done, err := k.deps.Admins.Get(ctx, k.deps.Kafka)
	if err != nil {
		return err
	}
	err = use(ctx, admin)
	done(err)
	return err
}

// emptyTopic deletes the loaded results from the topic. It must precede take, so that each result
// serves once. Until then they stay, because a task can fail at its start.
func (k *finishedCalls) emptyTopic(ctx context.Context) {
	end := k.loadedEnd.Swap(0)
	if end == 0 {
		return
	}
	err := k.withAdmin(ctx, saveTimeout, func(ctx context.Context, admin *kafka.Admin) error {
		return admin.DeleteRecords(ctx, k.topic, map[int32]int64{0: end})
	})
	if err != nil {
		k.deps.Logger.Warn("cannot delete the step's finished calls from their topic", "topic", k.topic, "err", err)
	}
}

// save writes the results for the next task, if this one ends during a stop or a pause. After a
// failure it writes nothing, so that the function gets all changes again.
func (k *finishedCalls) save(ctx context.Context) {
	if k == nil || !k.deps.Gate.Paused() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.deps.IsSpread {
		k.forgetEarlier() // the topic still has them
	}
	if isInTopic := k.loadedEnd.Load() > 0; isInTopic || k.results.IsEmpty() {
		return
	}
	d := &k.deps
	err := k.withAdmin(context.WithoutCancel(ctx), saveTimeout, func(ctx context.Context, admin *kafka.Admin) error {
		config := finished.TopicConfig()
		config.Replication = d.Settings.Creation.For(k.topic).Replication
		if err := admin.EnsureTopic(ctx, k.topic, config); err != nil {
			return err
		}
		if err := d.Lease.Check(); err != nil {
			return err
		}
		producer, err := kafka.NewProducer(ctx, d.Kafka, "", kafka.ProducerOptions{})
		if err != nil {
			return err
		}
		defer producer.End(ctx)
		return k.results.Save(ctx, producer, k.topic)
	})
	if err != nil {
		d.Logger.Warn("cannot save the step's finished calls; they will be repeated", "topic", k.topic, "err", err)
	}
}

// add notes the successful outcomes of a call of the version with a digest.
func (k *finishedCalls) add(digest string, in []kafka.Fetched, out []Outcome) {
	if k == nil || digest == "" { // nothing would tell that the code has changed
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range in {
		if out[i].Action == Fail && k.isSerial {
			return
		}
		if out[i].Action == Fail || out[i].Bypassed {
			continue
		}
		if input, ok := k.inputs.hash(digest, &in[i]); ok {
			k.results.Add(in[i].Topic, input, encodeOutcome(&out[i]))
		}
	}
}

// hasEarlier reports whether take may return an outcome.
func (k *finishedCalls) hasEarlier() bool {
	if k == nil {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.results.HasEarlier()
}

// has reports whether an earlier task has left an outcome for a whole message.
func (k *finishedCalls) has(digest string, m *kafka.Fetched) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	input, ok := k.inputs.hash(digest, m)
	return ok && k.results.Has(input)
}

// take returns the outcome that a version has given a message in an earlier task. Without one, the
// caller must call the function. It must pass the messages in their order.
func (k *finishedCalls) take(digest string, m *kafka.Fetched) (o Outcome, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.results.HasEarlier() || tableevent.Is(m) {
		return o, false
	}
	input, isRow := k.inputs.hash(digest, m)
	if isRow {
		o, ok = decodeOutcome(k.results.Take(input))
	}
	keys := k.order.of(m).Keys
	if k.isSerial || len(keys) == 0 {
		keys = []dispatch.Key{0}
	}
	ok = ok && !slices.ContainsFunc(keys, func(key dispatch.Key) bool { return k.called[key] })
	if ok || k.usedAt.IsZero() {
		k.usedAt = time.Now()
	}
	if ok {
		k.results.Add(m.Topic, input, encodeOutcome(&o)) // the task may stop again before it stores the outcome
		return o, true
	}
	for _, key := range keys {
		k.called[key] = true
	}
	k.misses++
	if k.misses > missesMax {
		k.forgetEarlier()
	}
	return o, false
}

func (k *finishedCalls) forgetEarlier() {
	k.results.ForgetEarlier()
	k.called = nil
}

// noteStored frees the memory of the results, if the task has stored all that it has begun. The
// caller must be the goroutine that passes the gate.
func (k *finishedCalls) noteStored() {
	if k == nil || !k.deps.Gate.IsEmpty() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.results.ForgetRecent()
	if !k.usedAt.IsZero() && time.Since(k.usedAt) > unusedMax && !k.deps.Gate.Paused() {
		k.forgetEarlier()
	}
}
