package postgres

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/connectors/internal/takeover"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

func (p pgConnector) ForOwner(owner takeover.Owner) sqldb.Connector {
	p.owner = owner
	return p
}

func (p *pgDatabase) markSession(ctx context.Context, conn *pgx.Conn) {
	p.markTransaction = p.owner.MarkPostgres(ctx, func(ctx context.Context, statement string) ([][]string, error) {
		tag, err := conn.Exec(ctx, statement)
		return make([][]string, tag.RowsAffected()), err // only their number counts
	}, conn.PgConn().PID())
}

// beginQuery returns the statements that open a transaction, or "" for the driver's.
func (p *pgDatabase) beginQuery() string {
	if p.markTransaction == "" {
		return p.begin
	}
	return cmp.Or(p.begin, "BEGIN ISOLATION LEVEL READ COMMITTED") + "; " + p.markTransaction
}
