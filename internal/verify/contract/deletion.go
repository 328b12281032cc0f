package contract

import (
	"context"
	"database/sql"
)

// Deletion describes rows of a copy that a user's repair deletes.
type Deletion struct {
	// Where selects the rows.
	Where string
	// DB, Postgres and Quoted name the table of an SQL database.
	DB       *sql.DB
	Postgres bool
	Quoted   string
	// Reader and Plan, the table's PlanDelete, are set instead for another kind of database.
	Reader Reader
	Plan   func(ctx context.Context, where string) (statements []string, err error)
	// Permit is optional. If it returns an error, the deletion does not take effect.
	Permit func(context.Context) error
}
