package mongocdc

import (
	"bytes"
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// rowBatchBytes ends a batch of large documents.
const rowBatchBytes = 4 << 20

var _ contract.RowOpener = (*source)(nil)

// OpenRows implements contract.RowOpener.
func (*source) OpenRows(_ context.Context, config map[string]string) (contract.RowReader, error) {
	s, problems := parseSettings(config)
	return rowReader{s}, configdef.AsError(problems)
}

// rowReader implements contract.RowReader. Each read has its own client.
type rowReader struct{ set *settings }

// Close implements contract.RowReader.
func (rowReader) Close() {}

// ReadRows implements contract.RowReader.
func (r rowReader) ReadRows(ctx context.Context, s contract.Selection, each func([]record.Record) error) error {
	client, err := r.set.client.connect()
	if err != nil {
		return err
	}
	defer mongoclient.Close(ctx, client)
	c, shapes := split(s.Schema+"."+s.Table), newShapes(r.set)
	cursor, err := client.Database(c.db).Collection(c.name).Find(ctx, filterOfKeys(s.Keys), unorderedFind(s.BatchRows))
	if err != nil {
		return explain(err)
	}
	defer closeCursor(ctx, cursor)
	var batch []record.Record
	for size := 0; cursor.Next(ctx); {
		doc := bson.Raw(bytes.Clone(cursor.Current))
		t, _, row, err := shapes.rows(&change{op: record.OpRead, coll: c, id: doc.Lookup("_id"), full: doc})
		if err != nil {
			return err
		}
		batch = append(batch, record.Record{
			Topic: r.set.topic(c), Key: &record.KeyRow{Table: t, Row: row},
			Value: &record.ChangeEvent{Table: t, Op: record.OpRead, After: row, Source: record.Source{Snapshot: true}},
		})
		if size += len(doc); len(batch) == s.BatchRows || size >= rowBatchBytes {
			if err := each(batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
	}
	if err := cursor.Err(); err != nil || len(batch) == 0 {
		return explain(err)
	}
	return each(batch)
}
