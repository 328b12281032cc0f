package contract

import "context"

// Query is a statement that only reads. Args fill its server's own placeholders.
type Query struct {
	Text string
	Args []string
}

// RowFunc gets a row of the query with an index, as text with nil for NULL, and may keep it. A call
// with nil values says that the query has succeeded, and has no further rows.
type RowFunc func(query int, values [][]byte)

// QueryAllFunc runs queries without waiting for each answer, each in a transaction of its own. A query
// that fails or is left out lacks its last call of row. The others may succeed despite an error.
type QueryAllFunc func(ctx context.Context, queries []Query, row RowFunc) error
