package sqlsink

import (
	"context"
	"database/sql"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/network/dbaccess"
)

// Database is a pool of connections for those who look at tables: sessions are in UTC, text is UTF-8, and statements are sent without preparing them.
type Database struct {
	*sql.DB
	// Postgres: it speaks PostgreSQL's SQL, otherwise MySQL's.
	Postgres bool
	// Server is where it is, without secrets; Name the database that the URL names.
	Server, Name string

	connector sqldb.Connector
}

// Open connects to a database as the sink does.
func Open(ctx context.Context, at connectors.Database) (*Database, error) {
	d, c, err := parseURL(at.URL, sqldb.Settings{
		User: at.User, Password: at.Password, Access: at.Access,
		SSLMode: at.SSLMode, SSLCA: at.SSLCA, SSLCert: at.SSLCert, SSLKey: at.SSLKey,
	})
	if err != nil {
		return nil, err
	}
	out := &Database{Postgres: d.Traits().Name == "postgres", connector: c}
	if out.DB, out.Server, out.Name, err = c.Open(ctx); err != nil {
		return nil, err
	}
	return out, nil
}

// databaseOf is how to reach the database of a config.
func databaseOf(v configdef.Values) connectors.Database {
	return connectors.Database{
		URL: v.String(URL), User: v.String(User), Password: v.String(Password), Access: dbaccess.From(v),
		SSLMode: v.String(SSLMode), SSLCA: v.String(SSLCA), SSLCert: v.String(SSLCert), SSLKey: v.String(SSLKey),
	}
}

// places tells others where the sink's tables are.
func places(config map[string]string) (*connectors.Tables, error) {
	v, problems := parseConfig(config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	d, _, err := address(v)
	if err != nil {
		return nil, err
	}
	shared := nameFormatOf(config, v, d)
	return &connectors.Tables{
		Database: databaseOf(v),
		Target: func(src *record.Table, topic string) (schema, table string) {
			n := shared // a copy, because name writes to it
			schema, table = d.Split(n.name(src, topic))
			return d.Shorten(schema), d.Shorten(table)
		},
		ZeroNull: v.String(ZeroDates) == "null",
		Repairs:  actions[v.String(InsertMode)] == sqldb.DoUpsert,
		Deletes:  v.Bool(DeleteEnabled),
	}, nil
}

// Types is the table of types, for the reference page.
var Types = tables.Types
