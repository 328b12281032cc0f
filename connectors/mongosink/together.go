package mongosink

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/mongoclient"
)

// writeTogether writes to several collections with each request, which servers can do from MongoDB 8
// on. Concurrent requests are no alternative, because the fence has one session. It returns the
// collections that it has written completely. The others get all their writes again, one collection
// at a time, which also finds the cause of a refusal.
func (t *task) writeTogether(ctx context.Context, targets []target) (written map[target]bool, err error) {
	if len(targets) < 2 || t.writesApart {
		return nil, nil
	}
	var all []mongo.ClientBulkWrite
	for _, tgt := range targets {
		for _, w := range t.pending[tgt].writes {
			if !w.void {
				model := forClient(w.model)
				all = append(all, mongo.ClientBulkWrite{Database: tgt.db, Collection: tgt.coll, Model: model})
			}
		}
	}
	sent := 0
	for some := range slices.Chunk(all, int(t.v.Int(keyBatch))) {
		isComplete, err := t.sendTogether(ctx, some)
		if err != nil {
			return nil, err
		}
		if !isComplete {
			break
		}
		sent += len(some)
	}
	written = map[target]bool{}
	for i, w := range all {
		written[target{w.Database, w.Collection}] = i < sent // a collection's last write decides
	}
	return written, nil
}

// sendTogether runs one fenced bulk write, and reports whether the server has taken all of it.
func (t *task) sendTogether(ctx context.Context, writes []mongo.ClientBulkWrite) (bool, error) {
	defer t.moved()
	settings := options.ClientBulkWrite().SetOrdered(true)
	if t.bypass {
		settings.SetBypassDocumentValidation(true)
	}
	_, err := t.client.BulkWrite(mongo.NewSessionContext(ctx, t.fence.session), writes, settings)
	if mongo.IsNetworkError(err) || mongo.IsTimeout(err) || ctx.Err() != nil {
		return false, errors.Join(explain(err), ctx.Err())
	}
	if failure, ok := errors.AsType[mongo.ClientBulkWriteException](err); ok && failure.WriteError != nil {
		code := failure.WriteError.Code
		t.writesApart = code != codeTransactionTooOld && !slices.Contains(mongoclient.TransientCodes, code)
	}
	return err == nil, nil
}

// forClient converts one of the models that the sink makes.
func forClient(model mongo.WriteModel) mongo.ClientWriteModel {
	switch m := model.(type) {
	case *mongo.ReplaceOneModel:
		return &mongo.ClientReplaceOneModel{
			Filter: m.Filter, Replacement: m.Replacement, Upsert: m.Upsert, Collation: m.Collation, Hint: m.Hint,
		}
	case *mongo.UpdateOneModel:
		return &mongo.ClientUpdateOneModel{
			Filter: m.Filter, Update: m.Update, Upsert: m.Upsert, Collation: m.Collation, Hint: m.Hint,
		}
	case *mongo.DeleteOneModel:
		return &mongo.ClientDeleteOneModel{Filter: m.Filter, Collation: m.Collation, Hint: m.Hint}
	}
	return nil // the driver refuses it, and the collection is written by itself
}
