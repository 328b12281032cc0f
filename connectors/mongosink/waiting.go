package mongosink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	sidePrefix = "millrace_waiting_"
	// patience is how long a document waits before the status names it, unless a check comes first.
	patience = 5 * time.Second
	// lockTTL is how long the lock of a queue outlives a task that has crashed.
	lockTTL = 10 * time.Minute
)

func sideOf(name string) string { return tables.Shorten(sidePrefix+name, 100) }

// waiting owns the queues of a task. Only a pipeline's sink has any, because they need the worker's
// calls of ConfirmTarget.
type waiting struct {
	m       *mirror
	enabled bool
	// queues has the queues of the collections that the task has looked at, and active those with a side
	// collection.
	queues, active map[string]*queue
	// listed means that the task has looked for the side collections of its predecessor.
	listed bool
	// hasWrittenCapped means that the task has written to a capped collection. Each such write needs
	// the single task, also after the collection's empty queue has been discarded.
	hasWrittenCapped bool
	shown            []connectors.Finding
}

func (w *waiting) queueOf(ctx context.Context, name string) (*queue, error) {
	q := w.queues[name]
	if q != nil && !w.isShared() {
		return q, nil
	}
	if q == nil {
		info, err := w.m.catalog.describe(ctx, name)
		if err != nil {
			return nil, err
		}
		q = w.newQueue(name, info)
	}
	if err := q.probe(ctx); err != nil {
		return nil, err
	}
	w.queues[name] = q
	if q.exists {
		w.active[name] = q
	}
	return q, nil
}

func (w *waiting) newQueue(name string, info collectionInfo) *queue {
	return &queue{
		task: &w.m.task, mirror: w.m.db.Collection(name), side: w.m.db.Collection(sideOf(name)),
		capped: info.capped && w.m.designer.enabled,
		displace: func(ctx context.Context, docs []bson.Raw, refusals []mongo.BulkWriteError) (bool, error) {
			return w.m.displaceKept(ctx, name, docs, refusals)
		},
	}
}

// isShared reports whether other tasks write to the queues. Spread tasks leave them to the single task.
func (w *waiting) isShared() bool { return w.m.tc.Tasks > 1 && !isSpread(w.m.tc) }

// direct returns the collections whose writes are known to need no queue. With shared queues, the
// sink must first read each collection's queue.
func (w *waiting) direct(all []target) []target {
	return slices.DeleteFunc(slices.Clone(all), func(to target) bool {
		q := w.queues[to.coll]
		return w.isShared() || q == nil || q.used || q.capped
	})
}

// write writes a batch to a mirror. It returns blame for the refused records that cannot wait.
func (w *waiting) write(ctx context.Context, to target, writes []write) (guilty []error, err error) {
	q, err := w.queueOf(ctx, to.coll)
	if err != nil {
		return nil, err
	}
	if !q.used && !q.capped {
		refusals, err := w.writeDirectly(ctx, q.mirror, writes)
		if err != nil || len(refusals) == 0 {
			return nil, err
		}
		if !w.mayPass(refusals[0]) {
			return w.m.write(ctx, to, writes, false)
		}
	}
	w.active[to.coll] = q
	w.hasWrittenCapped = w.hasWrittenCapped || q.capped
	if err := w.withLock(ctx, q, func(ctx context.Context) (err error) {
		guilty, err = q.add(ctx, writes)
		return err
	}); err != nil {
		return nil, err
	}
	return guilty, w.settle(ctx, q, false)
}

// writeDirectly stops at the first refusal.
func (w *waiting) writeDirectly(
	ctx context.Context, c *mongo.Collection, writes []write,
) ([]mongo.BulkWriteError, error) {
	models := make([]mongo.WriteModel, 0, len(writes))
	for _, one := range writes {
		if !one.void {
			models = append(models, one.model)
		}
	}
	for some := range slices.Chunk(models, int(w.m.v.Int(keyBatch))) {
		if refusals, err := w.m.send(ctx, c, some, true); err != nil || len(refusals) > 0 {
			return refusals, err
		}
	}
	return nil, nil
}

// mayPass reports whether a later record can end a refusal. A collation can make two values of _id
// equal, and a design can be older or newer than a document.
func (w *waiting) mayPass(refusal mongo.BulkWriteError) bool {
	return refusal.Code == codeDuplicateKey || refusal.Code == codeImmutableField || w.m.designer.enabled
}

// settle moves the documents that fit. Without now, it does so only after writes, and not too often.
func (w *waiting) settle(ctx context.Context, q *queue, now bool) error {
	isDue := now || q.changed && !time.Now().Before(q.due)
	if !q.used || !isDue {
		return nil
	}
	return w.withLock(ctx, q, func(ctx context.Context) error {
		if err := q.settle(ctx, now); err != nil || !q.left.invalid {
			return err
		}
		if relaxed, err := w.m.designer.relax(ctx, q.mirror.Name()); err != nil || !relaxed {
			return err
		}
		return q.settle(ctx, now)
	})
}

// settleCollection moves the documents that fit into one mirror.
func (w *waiting) settleCollection(ctx context.Context, name string) error {
	if !w.enabled {
		return nil
	}
	q, err := w.queueOf(ctx, name)
	if err != nil {
		return err
	}
	return w.settle(ctx, q, true)
}

// check settles all queues, and reports the documents that stay. now is that of ConfirmTarget.
func (w *waiting) check(ctx context.Context, now bool) error {
	if err := w.list(ctx); err != nil || len(w.active)+len(w.shown) == 0 {
		return err
	}
	var found []connectors.Finding
	for _, name := range slices.Sorted(maps.Keys(w.active)) {
		q, states := w.active[name], w.m.follower.StatesOf(name)
		if w.m.follower.CheckOwner(ctx, name) == nil {
			if err := w.tidy(ctx, q, now); err != nil {
				return fmt.Errorf("cannot move the waiting documents to %s: %w", name, err)
			}
		}
		if now {
			q.since = time.Time{}
		}
		if q.left.count > 0 && time.Since(q.since) > patience && !slices.ContainsFunc(states, (*follow.State).Loading) {
			found = append(found, describeQueue(q, sourceOf(states)))
		}
	}
	if !slices.Equal(found, w.shown) {
		w.shown = found
		w.m.tc.SetFindings("waiting documents", found...)
	}
	return nil
}

// sourceOf returns the name of a source's table that writes to a collection, or "".
func sourceOf(states []*follow.State) string {
	if len(states) == 0 {
		return ""
	}
	return states[0].Name
}

func describeQueue(q *queue, table string) connectors.Finding {
	return connectors.Finding{
		Code: connectors.CodeTargetConstraint, Table: table,
		Message: fmt.Sprintf("Collection %s refuses %d of its documents, which wait in %s. The first has the _id %s: %s",
			q.mirror.Name(), q.left.count, q.side.Name(), q.left.id, q.left.cause),
		Fix: "correct the documents at the source, or remove the index or rule in the target; they then arrive by themselves",
	}
}

// tidy settles a queue. With now, it also drops an empty side collection.
func (w *waiting) tidy(ctx context.Context, q *queue, now bool) error {
	if err := w.settle(ctx, q, now); err != nil || !now || q.used {
		return err
	}
	return w.withLock(ctx, q, func(ctx context.Context) error {
		if err := q.probe(ctx); err != nil || q.used {
			return err
		}
		return w.discard(ctx, q.mirror.Name())
	})
}

// list finds the side collections that the task has not written itself.
func (w *waiting) list(ctx context.Context) error {
	if w.listed || !w.enabled {
		return nil
	}
	sides, err := w.m.db.ListCollectionNames(ctx, operation("name", "$regex", "^"+sidePrefix))
	if err := errors.Join(explain(err), w.m.follower.Load(ctx)); err != nil {
		return err
	}
	for _, s := range w.m.follower.States() {
		if len(sides) > 0 && slices.Contains(sides, sideOf(s.Target)) {
			q, err := w.queueOf(ctx, s.Target)
			if err != nil {
				return err
			}
			w.active[s.Target] = q
		}
	}
	w.listed = true
	return nil
}

// discard drops the waiting documents of a collection.
func (w *waiting) discard(ctx context.Context, name string) error {
	if !w.enabled {
		return nil
	}
	delete(w.queues, name)
	delete(w.active, name)
	return explain(w.m.db.Collection(sideOf(name)).Drop(ctx))
}

// has reports whether documents wait for a collection.
func (w *waiting) has(ctx context.Context, name string) (bool, error) {
	if !w.enabled {
		return false, nil
	}
	q, err := w.queueOf(ctx, name)
	return err == nil && q.used, err
}

// changeBoth applies a change of many documents to the waiting ones, and then to the mirror.
func (w *waiting) changeBoth(ctx context.Context, name string, change func(*mongo.Collection) error) error {
	waits, err := w.has(ctx, name)
	if waits {
		q := w.queues[name]
		q.changed, q.stirred = true, true
		err = w.withLock(ctx, q, func(context.Context) error { return explain(change(q.side)) })
	}
	if err != nil {
		return err
	}
	return explain(change(w.m.db.Collection(name)))
}

// copyTo adds a shard's waiting documents to another collection.
func (w *waiting) copyTo(ctx context.Context, from, to string, shard follow.Shard) error {
	if waits, err := w.has(ctx, from); !waits {
		return err
	}
	return w.m.pour(ctx, sideOf(from), shard, "$merge", bson.M{"into": to, "whenMatched": "replace"})
}

// passOn lets the waiting documents of one collection wait for another one too.
func (w *waiting) passOn(ctx context.Context, from, to string) error {
	if err := w.discard(ctx, to); err != nil {
		return err
	}
	w.listed = false
	return w.copyTo(ctx, from, sideOf(to), follow.Shard{})
}

// withLock keeps the other tasks from a queue. One could otherwise move a document that another has
// replaced meanwhile. The next owner of a task takes its lock over, because the fence rejects the
// writes of the former one.
func (w *waiting) withLock(ctx context.Context, q *queue, work func(context.Context) error) error {
	if err := w.m.tc.RequireSingleTask(ctx); err != nil {
		return err
	}
	if !w.isShared() {
		return work(ctx)
	}
	catalog, id := w.m.db.Collection(catalogName), bson.M{"lock_of": q.side.Name()}
	for {
		isFree := bson.A{bson.M{"task": w.m.tc.Task}, bson.M{"until": bson.M{"$lt": time.Now()}}}
		take := bson.M{"$set": bson.M{"task": w.m.tc.Task, "until": time.Now().Add(lockTTL)}}
		_, err := catalog.UpdateOne(ctx, bson.M{"_id": id, "$or": isFree}, take, options.UpdateOne().SetUpsert(true))
		if err == nil {
			break
		}
		if !mongo.IsDuplicateKeyError(err) {
			return explain(err)
		}
		if err := backoff.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, lockTTL/2)
	defer cancel()
	failure := work(limited)
	_, err := catalog.DeleteOne(ctx, bson.M{"_id": id, "task": w.m.tc.Task})
	return errors.Join(failure, explain(err))
}
