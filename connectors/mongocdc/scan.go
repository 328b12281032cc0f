package mongocdc

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
	"github.com/millrace/millrace/connectors/record"
)

// ScanTable reads the collection database.name for a comparison with its copies, like a connectors.TableScanner.
// The config must have table events.
func (*source) ScanTable(ctx context.Context, config map[string]string, name string,
	columns func([]connectors.ScannedColumn) error, row func([][]byte) error,
) error {
	s, problems := parseSettings(config)
	if err := configdef.AsError(problems); err != nil {
		return err
	}
	if err := columns([]connectors.ScannedColumn{{Name: "_id", Type: "string"}, {Name: "doc", Type: "json"}}); err != nil {
		return err
	}
	client, err := s.client.connect()
	if err != nil {
		return err
	}
	defer mongoclient.Close(ctx, client)
	c, shapes := split(name), newShapes(s)
	cursor, err := client.Database(c.db).Collection(c.name).Find(ctx, bson.D{}, chunkFind(s.chunkDocs))
	if err != nil {
		return explain(err)
	}
	defer closeCursor(ctx, cursor)
	for cursor.Next(ctx) {
		read := change{op: record.OpRead, coll: c, id: cursor.Current.Lookup("_id"), full: cursor.Current}
		_, _, values, err := shapes.rows(&read)
		if err != nil {
			return err
		}
		if err := row([][]byte{append([]byte{}, values[0].B...), values[1].B}); err != nil { // an empty _id is not NULL
			return err
		}
	}
	return explain(cursor.Err())
}
