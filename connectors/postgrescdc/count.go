package postgrescdc

import (
	"context"
	"strconv"

	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// CountRows implements snapshot.RowCounter.
func (c *snapshotConn) CountRows(ctx context.Context, r *reader) (rows int64, err error) {
	from, err := c.chunkConn(ctx)
	if err != nil {
		return 0, err
	}
	sql := beginChunk + ";SELECT count(*) FROM " + r.from + r.where(&snapshot.Span{}) + "; COMMIT"
	err = from.stream(ctx, sql, func(vals [][]byte) (err error) {
		rows, err = strconv.ParseInt(string(vals[0]), 10, 64)
		return err
	})
	return rows, err
}
