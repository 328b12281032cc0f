package mongosink

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/mongoclient"
)

// Codes of the server's errors.
const (
	codeNamespaceNotFound = 26
	codeImmutableField    = 66
	codeInvalidDocument   = 121
	codeTransactionTooOld = 225
	codeDuplicateKey      = 11000
)

const (
	// pageDocuments bounds the documents of one request.
	pageDocuments = 1000
	// formerBytesMax bounds the former versions that untangle keeps in memory.
	formerBytesMax = 64 << 20
)

// queue has the documents that a mirror does not accept yet.
//
// The source's order of writes does not satisfy a unique index. Documents are looked up after their
// change, a restart repeats older ones, and a reload meets stale ones. Deleting the holder of a value
// would lose that document if the source has both. So the refused document waits in a side collection
// without indexes, until a later change makes way.
//
// While the side collection is in use, all writes pass through it. So a document there is never older
// than the mirror's version, and moving it is always right.
type queue struct {
	task         *task
	mirror, side *mongo.Collection
	// displace removes the kept documents that have caused some refusals, and reports whether there
	// were any.
	displace func(ctx context.Context, docs []bson.Raw, refusals []mongo.BulkWriteError) (bool, error)
	// exists means that the side collection may exist, and used that it may have documents.
	exists, used bool
	capped       bool
	// changed means that the mirror has had writes since the last settle. grown means that documents
	// have begun to wait since the last untangle, and stirred that there were any writes since then.
	changed, grown, stirred bool
	// left is the result of the last settle, and since the time from which documents have waited.
	left  remainder
	since time.Time
	// due is the earliest time of a settle that nobody waits for.
	due time.Time
}

// remainder describes the documents that an attempt has left in the queue.
type remainder struct {
	count, duplicates int
	// invalid means that a validator has refused a document.
	invalid bool
	// id and cause are those of the first document.
	id, cause string
}

func (r *remainder) add(doc bson.Raw, code int, cause string) {
	if r.count == 0 {
		r.id, r.cause = printID(doc), cause
	}
	r.count++
	if code == codeDuplicateKey {
		r.duplicates++
	}
	r.invalid = r.invalid || code == codeInvalidDocument
}

func filterOf(doc bson.Raw) bson.D { return bson.D{{Key: "_id", Value: doc.Lookup("_id")}} }

func filterOfAll(docs []bson.Raw) bson.D {
	ids := make(bson.A, len(docs))
	for i, doc := range docs {
		ids[i] = doc.Lookup("_id")
	}
	return operation("_id", "$in", ids)
}

// readPages calls f with the matching documents, in their natural order if the filter is empty.
func readPages(ctx context.Context, c *mongo.Collection, filter bson.D, f func([]bson.Raw) error) error {
	cursor, err := c.Find(ctx, filter, options.Find().SetBatchSize(pageDocuments))
	if err != nil {
		return explain(err)
	}
	defer cursor.Close(ctx)
	var page []bson.Raw
	for cursor.Next(ctx) {
		page = append(page, slices.Clone(cursor.Current))
		if cursor.RemainingBatchLength() > 0 {
			continue
		}
		if err := f(page); err != nil {
			return err
		}
		page = nil
	}
	return explain(cursor.Err())
}

// add writes a batch through the side collection. It returns blame for the records that no
// collection accepts.
func (q *queue) add(ctx context.Context, writes []write) (guilty []error, err error) {
	q.exists, q.used, q.changed, q.stirred = true, true, true, true
	var deletes []mongo.WriteModel
	var ids, partial bson.A
	for _, w := range writes {
		if w.void {
			continue
		}
		switch model := w.model.(type) {
		case *mongo.ReplaceOneModel:
			ids = append(ids, model.Filter.(bson.D)[0].Value)
		case *mongo.UpdateOneModel:
			partial = append(partial, model.Filter.(bson.D)[0].Value)
		default:
			deletes = append(deletes, model)
		}
	}
	if err := q.copyBases(ctx, partial); err != nil {
		return nil, err
	}
	if guilty, err = q.task.write(ctx, target{q.side.Database().Name(), q.side.Name()}, writes, false); err != nil {
		return nil, err
	}
	if err := q.writeAll(ctx, q.mirror, deletes); err != nil {
		return nil, err
	}
	if q.capped { // its documents must keep their order
		q.grown = true
		return guilty, q.settle(ctx, false)
	}
	for some := range slices.Chunk(append(ids, partial...), pageDocuments) {
		left, err := q.move(ctx, operation("_id", "$in", some), nil)
		if err != nil {
			return nil, err
		}
		q.grown = q.grown || left.count > 0
	}
	return guilty, nil
}

// copyBases gives the side collection the documents that partial updates will change.
func (q *queue) copyBases(ctx context.Context, ids bson.A) error {
	if len(ids) == 0 {
		return nil
	}
	return readPages(ctx, q.mirror, operation("_id", "$in", ids), func(page []bson.Raw) error {
		return q.insertFitting(ctx, q.side, page)
	})
}

// insertFitting inserts the documents whose _id and unique values are free.
func (q *queue) insertFitting(ctx context.Context, c *mongo.Collection, docs []bson.Raw) error {
	models := make([]mongo.WriteModel, len(docs))
	for i, doc := range docs {
		models[i] = mongo.NewInsertOneModel().SetDocument(doc)
	}
	refusals, err := q.task.send(ctx, c, models, false)
	for _, r := range refusals {
		if r.Code != codeDuplicateKey && r.Code != codeInvalidDocument {
			return r
		}
	}
	return err
}

func (q *queue) writeAll(ctx context.Context, c *mongo.Collection, models []mongo.WriteModel) error {
	refusals, err := q.task.send(ctx, c, models, true)
	if len(refusals) > 0 {
		return refusals[0]
	}
	return err
}

// remove deletes documents one by one, because one write for many could not be fenced.
func (q *queue) remove(ctx context.Context, c *mongo.Collection, docs []bson.Raw) error {
	models := make([]mongo.WriteModel, len(docs))
	for i, doc := range docs {
		models[i] = mongo.NewDeleteOneModel().SetFilter(filterOf(doc))
	}
	return q.writeAll(ctx, c, models)
}

func replacementsOf(docs []bson.Raw) []mongo.WriteModel {
	models := make([]mongo.WriteModel, len(docs))
	for i, doc := range docs {
		models[i] = mongo.NewReplaceOneModel().SetFilter(filterOf(doc)).SetReplacement(doc).SetUpsert(true)
	}
	return models
}

// replace writes documents to the mirror, in place of any kept documents that have their unique
// values.
func (q *queue) replace(ctx context.Context, docs []bson.Raw) ([]mongo.BulkWriteError, error) {
	for {
		refusals, err := q.task.send(ctx, q.mirror, replacementsOf(docs), false)
		if err != nil || len(refusals) == 0 {
			return refusals, err
		}
		if hasDisplaced, err := q.displace(ctx, docs, refusals); !hasDisplaced || err != nil {
			return refusals, err
		}
	}
}

// move moves the matching documents that the mirror accepts. onDuplicates, unless it is nil, gets the
// documents that a unique index refuses.
func (q *queue) move(ctx context.Context, filter bson.D, onDuplicates func([]bson.Raw) error) (remainder, error) {
	var left remainder
	err := readPages(ctx, q.side, filter, func(page []bson.Raw) (err error) {
		if q.capped {
			if page, err = q.selectFitting(ctx, page, &left); err != nil {
				return err
			}
		}
		refusals, err := q.replace(ctx, page)
		if err != nil {
			return err
		}
		var duplicates []bson.Raw
		for _, r := range refusals {
			left.add(page[r.Index], r.Code, r.Message)
			if r.Code == codeDuplicateKey {
				duplicates = append(duplicates, page[r.Index])
			}
			page[r.Index] = nil
		}
		err = q.remove(ctx, q.side, slices.DeleteFunc(page, func(doc bson.Raw) bool { return doc == nil }))
		if err != nil || onDuplicates == nil || len(duplicates) == 0 {
			return err
		}
		return onDuplicates(duplicates)
	})
	return left, err
}

// collectionStats is a part of the result of collStats.
type collectionStats struct {
	Count, Size, Max int64
	MaxSize          int64 `bson:"maxSize"`
	Capped, Sharded  bool
}

func readStats(ctx context.Context, c *mongo.Collection) (stats collectionStats, err error) {
	err = c.Database().RunCommand(ctx, bson.D{{Key: "collStats", Value: c.Name()}}).Decode(&stats)
	if mongoclient.HasCode(err, codeNamespaceNotFound) {
		return stats, nil
	}
	return stats, explain(err)
}

// selectFitting returns the documents that a capped mirror takes without removing others. Its oldest
// documents need not be the source's, so only the source's deletes may make room.
func (q *queue) selectFitting(ctx context.Context, page []bson.Raw, left *remainder) (fitting []bson.Raw, _ error) {
	stats, err := readStats(ctx, q.mirror)
	if err != nil || !stats.Capped {
		return page, err
	}
	if stats.Max <= 0 {
		stats.Max = math.MaxInt64
	}
	sizes := map[string]int{}
	err = readPages(ctx, q.mirror, filterOfAll(page), func(stored []bson.Raw) error {
		for _, doc := range stored {
			sizes[printID(doc)] = len(doc)
		}
		return nil
	})
	isFull := false
	for _, doc := range page {
		size, isStored := sizes[printID(doc)]
		if !isStored {
			isFull = isFull || stats.Count >= stats.Max || stats.Size+int64(len(doc)) > stats.MaxSize
			if isFull {
				left.add(doc, 0, "the capped collection is full")
				continue
			}
			stats.Count++
		}
		stats.Size += int64(len(doc) - size)
		fitting = append(fitting, doc)
	}
	return fitting, err
}

// settle moves all documents that fit. thorough also looks for cycles that writes of other documents
// have freed.
func (q *queue) settle(ctx context.Context, thorough bool) error {
	began := time.Now()
	left, err := q.move(ctx, bson.D{}, nil)
	mayUntangle := q.grown || thorough && q.stirred
	switch {
	case err != nil:
	case left.duplicates > 1 && mayUntangle:
		left, err = q.untangle(ctx)
	case left.duplicates == 1: // a later document may have made way
		left, err = q.move(ctx, bson.D{}, nil)
	}
	if err != nil {
		return err
	}
	if q.left.id != left.id {
		q.since = began
	}
	q.left, q.used, q.changed = left, left.count > 0, false
	q.due = time.Time{}
	if q.used { // a long queue gets a fifth of the time
		q.due = time.Now().Add(4 * time.Since(began))
	}
	return nil
}

// untangle moves documents that wait for each other's values. It removes their former versions, and
// puts back those whose successors still do not fit. A crash in between loses only outdated versions.
func (q *queue) untangle(ctx context.Context) (left remainder, err error) {
	var former []bson.Raw
	size := 0
	_, err = q.move(ctx, bson.D{}, func(duplicates []bson.Raw) error {
		return readPages(ctx, q.mirror, filterOfAll(duplicates), func(page []bson.Raw) error {
			for _, doc := range page {
				if size += len(doc); size <= formerBytesMax {
					former = append(former, doc)
				}
			}
			return q.remove(ctx, q.mirror, page)
		})
	})
	if err == nil {
		left, err = q.move(ctx, bson.D{}, nil)
	}
	if err != nil {
		return left, err
	}
	q.grown, q.stirred = false, false
	if left.count == 0 || q.capped {
		return left, nil
	}
	return left, q.insertFitting(ctx, q.mirror, former)
}

// probe looks for the documents of an earlier or another task.
func (q *queue) probe(ctx context.Context) error {
	err := q.side.FindOne(ctx, bson.D{}).Err()
	if errors.Is(err, mongo.ErrNoDocuments) {
		q.used, q.left = false, remainder{}
		return nil
	}
	q.exists, q.used, q.changed, q.stirred = true, true, true, true
	return explain(err)
}
