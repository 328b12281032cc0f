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
	_ follow.TableMarker = (*mirror)(nil)
)

// ConfirmTarget lets a pipeline's worker check that the target has lost no writes. It also
// retries the waiting documents and the unfinished designs.
func (m *mirror) ConfirmTarget(ctx context.Context, now bool) error {
	if err := m.follower.ConfirmTarget(ctx, now); err != nil {
		return err
	}
	if err := m.waiting.check(ctx, now); err != nil || !m.designer.enabled {
		return err
	}
	return m.designer.check(ctx, now)
}

// markFilter selects the connector's mark among the layouts, whose _id is text.
func (m *mirror) markFilter() bson.D { return operation("_id", "connector", m.connector) }

// ReadMark implements follow.Marker.
func (m *mirror) ReadMark(ctx context.Context) (int64, error) {
	var stored struct {
		Mark int64 `bson:"mark"`
	}
	err := m.db.Collection(catalogName).FindOne(ctx, m.markFilter()).Decode(&stored)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return 0, nil
	}
	return stored.Mark, explain(err)
}

// WriteMark implements follow.Marker.
func (m *mirror) WriteMark(ctx context.Context, mark int64) error {
	upsert := options.UpdateOne().SetUpsert(true)
	_, err := m.db.Collection(catalogName).UpdateOne(ctx, m.markFilter(), operation("$max", "mark", mark), upsert)
	return explain(err)
}

// ReadTableMarks implements follow.TableMarker. A collection has the mark 1 while it exists.
func (m *mirror) ReadTableMarks(ctx context.Context, _ []string) (map[string]int64, error) {
	names, err := m.db.ListCollectionNames(ctx, bson.D{})
	marks := make(map[string]int64, len(names))
	for _, name := range names {
		marks[name] = 1
	}
	return marks, explain(err)
}
