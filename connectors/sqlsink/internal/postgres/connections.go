package postgres

import (
	"context"
	"strconv"
)

// freeConnectionsQuery takes the lowest of the limits of server, database and user. Any user may count
// the sessions of others. A limit of -1 means none, and least ignores NULL.
const freeConnectionsQuery = `SELECT least(
	current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int -
		(SELECT count(*) FROM pg_stat_activity WHERE datid IS NOT NULL AND usesysid IS NOT NULL),
	(SELECT nullif(datconnlimit, -1) - (SELECT count(*) FROM pg_stat_activity WHERE datid = d.oid)
		FROM pg_database d WHERE datname = current_database()),
	(SELECT nullif(rolconnlimit, -1) - (SELECT count(*) FROM pg_stat_activity WHERE usesysid = r.oid)
		FROM pg_roles r WHERE rolname = session_user))::text`

// FreeConnections implements sqldb.Database.
func (p *pgDatabase) FreeConnections(ctx context.Context) (int, error) {
	rows, err := p.Texts(ctx, freeConnectionsQuery)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(rows[0][0])
}
