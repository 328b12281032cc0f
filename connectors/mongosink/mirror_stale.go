package mongosink

import (
	"context"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/follow"
)

func staleFilter(rows follow.Stale) bson.D {
	filter := inShard(rows.Shard)
	if rows.Stamp > 0 { // $not also selects the documents without a stamp
		filter = append(filter, bson.E{Key: follow.StampColumn, Value: operation("$not", "$gte", rows.Stamp)})
	}
	return filter
}

// Count implements follow.Target. The keys are the documents' _id.
func (m *mirror) Count(
	ctx context.Context, name string, rows follow.Stale, key []string,
) (found follow.Tally, err error) {
	if err := m.waiting.settleCollection(ctx, name); err != nil { // their former versions would count as stale
		return found, err
	}
	if err := m.stampKept(ctx, name, rows); err != nil {
		return found, err
	}
	err = m.forStale(ctx, rows, func(filter bson.D) error {
		count, err := m.db.Collection(name).CountDocuments(ctx, filter)
		found.Rows += count
		if err == nil && count > 0 && len(key) > 0 && len(found.Keys) == 0 {
			found.Keys, err = m.exampleIDs(ctx, name, filter, rows.ExampleKeys())
		}
		return explain(err)
	})
	return found, err
}

func (m *mirror) exampleIDs(ctx context.Context, name string, filter bson.D, limit int) (keys [][]string, _ error) {
	var documents []bson.Raw
	some := options.Find().SetLimit(int64(limit)).SetProjection(bson.D{{Key: "_id", Value: 1}})
	cursor, err := m.db.Collection(name).Find(ctx, filter, some)
	if err == nil {
		err = cursor.All(ctx, &documents)
	}
	for _, d := range documents {
		keys = append(keys, []string{strings.ReplaceAll(printID(d), `"`, "")})
	}
	return keys, err
}

// forStale passes filters that select the stale documents together. With rows.Only, each has a page of keys.
func (m *mirror) forStale(ctx context.Context, rows follow.Stale, use func(filter bson.D) error) error {
	if rows.Only == "" {
		return use(staleFilter(rows))
	}
	return m.forIDs(ctx, rows.Only, nil, func(ids bson.A) error {
		return use(append(staleFilter(rows), fieldAmong(idColumn, ids)...))
	})
}

// stampKept gives the kept documents the stamp of a reload, so that they are not stale.
func (m *mirror) stampKept(ctx context.Context, name string, rows follow.Stale) error {
	if rows.Except == "" {
		return nil
	}
	return m.forIDs(ctx, rows.Except, nil, func(ids bson.A) error {
		stamp := operation("$set", follow.StampColumn, rows.Stamp)
		bypass := options.UpdateMany().SetBypassDocumentValidation(m.bypass)
		_, err := m.db.Collection(name).UpdateMany(ctx, fieldAmong(idColumn, ids), stamp, bypass)
		return err
	})
}

// printID returns a document's _id as JSON.
func printID(doc bson.Raw) string {
	text, _ := bson.MarshalExtJSON(filterOf(doc), false, false) // the server has sent valid BSON
	return strings.TrimSuffix(strings.TrimPrefix(string(text), `{"_id":`), "}")
}
