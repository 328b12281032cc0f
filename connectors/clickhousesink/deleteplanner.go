package clickhousesink

import (
	"context"
	"slices"
	"strings"
)

// deletedVersionsMax keeps the versions of a statement far below the server's max_query_size.
const deletedVersionsMax = 2000

// deletePlanner writes the statements with which a repair removes extra rows. They are mutations,
// because a version that only marks the delete could hide the sink's later ones.
type deletePlanner struct {
	db *Database
	// table and version are quoted. version is empty for a table without that column.
	table, version string
}

// plan implements contract.Table.PlanDelete. It lists the versions, because those of different
// partitions have no order. The oldest come first, so that none becomes visible again.
func (p *deletePlanner) plan(ctx context.Context, where string) (statements []string, err error) {
	mutation := "ALTER TABLE " + p.table + " DELETE WHERE (" + where + ")"
	if p.version == "" {
		return []string{mutation}, nil
	}
	var versions []string
	q := "SELECT DISTINCT " + p.version + " FROM " + p.table + " WHERE " + where + " ORDER BY " + p.version
	err = p.db.Query(ctx, q, func(v [][]byte) { versions = append(versions, bytesLiteral(string(v[0]))) })
	if err != nil {
		return nil, err
	}
	for part := range slices.Chunk(versions, deletedVersionsMax) {
		statements = append(statements, mutation+" AND toString("+p.version+") IN ("+strings.Join(part, ",")+")")
	}
	return statements, nil
}
