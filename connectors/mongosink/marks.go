package mongosink

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/follow"
)

var (
	_ follow.Marker      = (*mirror)(nil)
	_ follow.TaskMarker  = (*mirror)(nil)
	_ follow.TableMarker = (*mirror)(nil)
)

// ConfirmTarget lets a pipeline's worker check that the target has lost no writes. It also
// retries the waiting documents and the unfinished designs.
func (m *mirror) ConfirmTarget(ctx context.Context, now bool) error {
	if err := m.follower.ConfirmTarget(ctx, now); err != nil {
		return err
	}
	// Spread tasks skip the designs (indexes, views and options): the single task has finished them
	// before the sink could spread.
	if err := m.waiting.check(ctx, now); err != nil || !m.designer.enabled || isSpread(m.tc) {
		return err
	}
	return m.designer.check(ctx, now)
}

// markStore reads and writes the marks of a connector's tasks and collections.
type markStore struct {
	db        *mongo.Database
	connector string
}

// marker stores one task's mark, which reveals a restore of the target, in the catalog collection.
// Its _id is a document, so it cannot collide with a layout, whose _id is a collection's name.
type marker struct {
	catalog *mongo.Collection
	filter  bson.D
}

// MarkerOf implements follow.TaskMarker.
func (s markStore) MarkerOf(task int) follow.Marker {
	id := bson.D{{Key: "connector", Value: s.connector}}
	if task > 0 {
		id = append(id, bson.E{Key: "task", Value: task})
	}
	return marker{s.db.Collection(catalogName), bson.D{{Key: "_id", Value: id}}}
}

// ReadMark implements follow.Marker.
func (s markStore) ReadMark(ctx context.Context) (int64, error) { return s.MarkerOf(0).ReadMark(ctx) }

// WriteMark implements follow.Marker.
func (s markStore) WriteMark(ctx context.Context, mark int64) error {
	return s.MarkerOf(0).WriteMark(ctx, mark)
}

// ReadMark implements follow.Marker.
func (m marker) ReadMark(ctx context.Context) (int64, error) {
	var stored struct {
		Mark int64 `bson:"mark"`
	}
	err := m.catalog.FindOne(ctx, m.filter).Decode(&stored)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return 0, nil
	}
	return stored.Mark, explain(err)
}

// WriteMark implements follow.Marker.
func (m marker) WriteMark(ctx context.Context, mark int64) error {
	_, err := m.catalog.UpdateOne(ctx, m.filter, operation("$max", "mark", mark), options.UpdateOne().SetUpsert(true))
	return explain(err)
}

// ReadTableMarks implements follow.TableMarker. A collection has the mark 1 while it exists.
func (s markStore) ReadTableMarks(ctx context.Context, _ []string) (map[string]int64, error) {
	names, err := s.db.ListCollectionNames(ctx, bson.D{})
	marks := make(map[string]int64, len(names))
	for _, name := range names {
		marks[name] = 1
	}
	return marks, explain(err)
}
