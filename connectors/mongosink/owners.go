package mongosink

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

var _ contract.TableReleaser = (*task)(nil)

// storedOwner is the record of a collection's owner. It lies among the layouts, whose _id is text.
type storedOwner struct {
	ID    ownerID     `bson:"_id"`
	Owner guard.Owner `bson:"owner"`
}

type ownerID struct {
	Collection string `bson:"owner_of"`
}

// ownerLedger stores which pipeline owns each collection.
type ownerLedger struct {
	db      *mongo.Database
	catalog *layoutCatalog
}

// ReadOwners implements follow.Ledger.
func (l ownerLedger) ReadOwners(ctx context.Context, names []string) (map[string]guard.Owner, error) {
	ids := make([]ownerID, len(names))
	for i, name := range names {
		ids[i].Collection = name
	}
	return l.findOwners(ctx, operation("_id", "$in", ids))
}

// ListOwners implements follow.ListingLedger.
func (l ownerLedger) ListOwners(ctx context.Context, pipeline string) (map[string]guard.Owner, error) {
	return l.findOwners(ctx, bson.D{{Key: "owner.pipeline", Value: pipeline}})
}

func (l ownerLedger) findOwners(ctx context.Context, filter bson.D) (map[string]guard.Owner, error) {
	var found []storedOwner
	cursor, err := l.db.Collection(catalogName).Find(ctx, filter, options.Find().SetBatchSize(namesPerAnswer))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	owners := map[string]guard.Owner{}
	for _, one := range found {
		owners[one.ID.Collection] = one.Owner
	}
	return owners, explain(err)
}

// WriteOwners implements follow.Ledger.
func (l ownerLedger) WriteOwners(ctx context.Context, owners map[string]guard.Owner) error {
	var writes []mongo.WriteModel
	for name, o := range owners {
		one := storedOwner{ownerID{name}, o}
		filter := bson.D{{Key: "_id", Value: one.ID}}
		writes = append(writes, mongo.NewReplaceOneModel().SetFilter(filter).SetReplacement(one).SetUpsert(true))
	}
	_, err := l.db.Collection(catalogName).BulkWrite(ctx, writes)
	return explain(err)
}

// DeleteOwner implements follow.ForgettingLedger.
func (l ownerLedger) DeleteOwner(ctx context.Context, name string) error {
	_, err := l.db.Collection(catalogName).DeleteOne(ctx, bson.D{{Key: "_id", Value: ownerID{name}}})
	return explain(err)
}

// HasTable implements follow.Ledger.
func (l ownerLedger) HasTable(ctx context.Context, name string) (bool, error) {
	info, err := l.catalog.describe(ctx, name)
	return info.exists, err
}

// ReleaseTables implements contract.TableReleaser.
func (*task) ReleaseTables(ctx context.Context, config map[string]string) error {
	if !mirrors(config) {
		return nil
	}
	return withMirror(ctx, config, func(m *mirror) error { return follow.ReleaseTables(ctx, m, config) })
}
