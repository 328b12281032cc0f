package mongocdc

import (
	"context"
	"fmt"
	"hash/crc32"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func (f filter) isContext(c collection) bool { return f.Context.Is(c.db, c.name) }

// reads reports whether the stream needs the changes of a collection's documents.
func (f filter) reads(c collection) bool { return f.collection(c) || f.isContext(c) }

// transaction returns the ID of a change's transaction. Its changes share their time, but a
// transaction on another shard can have that time too.
func (c *change) transaction() string {
	if c.session == nil {
		return c.at.String()
	}
	return fmt.Sprintf("%s-%08x", c.at, crc32.ChecksumIEEE(c.session))
}

// addContext appends the context of a change in the context collection.
func (s *stream) addContext(records []record.Record, c change) ([]record.Record, error) {
	if !c.writes {
		return records, nil
	}
	if paths := s.set.excludedPaths(c.coll); len(paths) > 0 {
		if err := c.exclude(paths); err != nil {
			return nil, err
		}
	}
	e, doc := &connectors.ContextEvent{Text: []byte("{}")}, c.full
	if c.previous != nil || s.set.oplog {
		e.Transaction = c.transaction()
	}
	if !c.whole && (doc == nil || s.set.full == fullLookup) { // a lookup can find a later transaction's context
		e.Partial, doc = true, nil
		if c.update != nil {
			doc = c.update.set
		}
	}
	if doc != nil {
		var err error
		e.Text, err = (codec{}).document(doc)
		if err != nil {
			return nil, fmt.Errorf("cannot read the context in %s at %s: %w", c.coll, c.at, err)
		}
	}
	return append(records, record.Record{Partition: record.AnyPartition, Value: e}), nil
}

// checkContext returns the reasons why the context collection gives no contexts.
func (s *settings) checkContext(ctx context.Context, c *mongo.Client) ([]connectors.Finding, error) {
	t, scope := s.filter.Context, s.filter.scope
	if t.Name == "" {
		return nil, nil
	}
	if scope.db != "" && scope.db != t.Space || scope.name != "" {
		return t.Unusable("is outside "+s.filter.scopeText(), "name a collection of the source's database"), nil
	}
	names, err := c.Database(t.Space).ListCollectionNames(ctx,
		bson.D{{Key: "name", Value: t.Name}, {Key: "type", Value: "collection"}},
		options.ListCollections().SetAuthorizedCollections(true))
	if err != nil || len(names) > 0 {
		return nil, explain(err)
	}
	return t.Missing(), nil
}
