package mongosink

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/follow"
)

// displaceKept saves and removes the kept documents that have the unique values of refused ones. It
// reports whether there were any. The source lacks them, so no later change would make way.
func (m *mirror) displaceKept(
	ctx context.Context, name string, docs []bson.Raw, refusals []mongo.BulkWriteError,
) (bool, error) {
	kept, err := m.follower.KeptTable(ctx, name)
	if kept == "" {
		return false, err
	}
	var holders []bson.Raw
	for _, r := range refusals {
		if r.Code != codeDuplicateKey {
			continue
		}
		holder, err := m.findHolder(ctx, name, docs[r.Index], r.Raw)
		if err == nil {
			err = m.db.Collection(kept).FindOne(ctx, filterOf(holder)).Err()
		}
		if err == nil {
			holders = append(holders, holder)
		} else if !errors.Is(err, mongo.ErrNoDocuments) {
			return false, explain(err)
		}
	}
	if len(holders) == 0 {
		return false, nil
	}
	save := func(to follow.Destination) error { return m.saveMatching(ctx, name, filterOfAll(holders), to) }
	if err := m.follower.SaveDisplaced(ctx, name, save); err != nil {
		return false, err
	}
	deletes := make([]mongo.WriteModel, len(holders))
	for i, holder := range holders {
		deletes[i] = mongo.NewDeleteOneModel().SetFilter(filterOf(holder))
	}
	failed, err := m.send(ctx, m.db.Collection(name), deletes, true)
	return len(failed) == 0, err
}

// findHolder returns the _id of the other document that the server's error about a duplicate refers
// to.
func (m *mirror) findHolder(ctx context.Context, name string, doc, refusal bson.Raw) (bson.Raw, error) {
	var cause struct {
		KeyValue  bson.D             `bson:"keyValue"`
		Collation *options.Collation `bson:"collation"`
	}
	if err := bson.Unmarshal(refusal, &cause); err != nil {
		return nil, err
	}
	if len(cause.KeyValue) == 0 {
		return nil, mongo.ErrNoDocuments
	}
	find, values := options.FindOne().SetProjection(bson.D{{Key: idColumn, Value: 1}}), slices.Clone(cause.KeyValue)
	if cause.Collation != nil { // the error then has sort keys in place of texts
		find.SetCollation(cause.Collation)
		for i, field := range values {
			if own, err := doc.LookupErr(strings.Split(field.Key, ".")...); err == nil {
				values[i].Value = own
			}
		}
	}
	conditions := bson.A{operation(idColumn, "$ne", doc.Lookup(idColumn))}
	for _, field := range values {
		conditions = append(conditions, operation(field.Key, "$eq", field.Value))
	}
	return m.db.Collection(name).FindOne(ctx, bson.D{{Key: "$and", Value: conditions}}, find).Raw()
}
