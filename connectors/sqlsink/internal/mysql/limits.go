package mysql

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/format/misfit"
)

// serverTraits are the ways in which MySQL, MariaDB and their versions store values differently.
type serverTraits struct{ isMariaDB, hasInexactDoubles bool }

// readServerTraits needs one query. Old servers have no JSON, and skip the comment.
func (m *mysqlDatabase) readServerTraits(ctx context.Context) error {
	var read string
	err := m.db.QueryRowContext(ctx, "SELECT VERSION() LIKE '%MariaDB%', COALESCE(/*!50708 JSON_EXTRACT('"+
		misfit.InexactProbe+"', '$'), */ '')").Scan(&m.server.isMariaDB, &read)
	m.server.hasInexactDoubles = read != "" && read != misfit.InexactProbe
	return err
}

// Limits implements sqldb.Catalog.
func (m *mysqlDatabase) Limits(typ string) connectors.Limits {
	t := tables.ParseType(typ)
	times := connectors.Limits{Tick: misfit.TickOf(t.N), CutsSeconds: m.server.isMariaDB}
	switch t.Base {
	case "date":
		return connectors.Limits{FirstYear: 1, LastYear: 9999, NearestDay: true, DateOnly: true}
	case "datetime":
		times.FirstYear, times.LastYear, times.NearestDay = 1, 9999, true
		return times
	case "timestamp", "time":
		return times
	case "decimal":
		return connectors.Limits{Finite: true, Digits: cmp.Or(t.N, 10), Scale: t.S}
	case "float", "double":
		return connectors.Limits{Finite: true}
	case "json":
		if m.server.isMariaDB {
			return connectors.Limits{JSONDepth: misfit.MariaDBJSONDepth}
		}
		return connectors.Limits{
			JSONDepth: misfit.MySQLJSONDepth, JSONDoubles: true, InexactDoubles: m.server.hasInexactDoubles,
		}
	}
	return connectors.Limits{}
}
