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
	collection := m.db.Collection(name)
	found.Rows, err = collection.CountDocuments(ctx, staleFilter(rows))
	if err != nil || found.Rows == 0 || len(key) == 0 {
		return found, explain(err)
	}
	var documents []bson.Raw
	some := options.Find().SetLimit(follow.ExampleKeys).SetProjection(bson.D{{Key: "_id", Value: 1}})
	cursor, err := collection.Find(ctx, staleFilter(rows), some)
	if err == nil {
		err = cursor.All(ctx, &documents)
	}
	for _, d := range documents {
		found.Keys = append(found.Keys, []string{strings.ReplaceAll(printID(d), `"`, "")})
	}
	return found, explain(err)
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
