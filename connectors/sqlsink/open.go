package sqlsink

import (
	"context"
	"database/sql"
	"maps"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/dbaccess"
)

// Database is a pool of connections for those who look at tables: sessions are in UTC, text is UTF-8, and statements are sent without preparing them.
type Database struct {
	*sql.DB
	// Postgres: it speaks PostgreSQL's SQL, otherwise MySQL's.
	Postgres bool
	// Server is where it is, without secrets; Name the database that the URL names.
	Server, Name string
}

// Open connects to a database as the sink does.
func Open(ctx context.Context, at connectors.Database) (*Database, error) {
	_, c, err := parseURL(at.URL, settings{
		user: at.User, password: at.Password, access: at.Access,
		sslMode: at.SSLMode, sslCA: at.SSLCA, sslCert: at.SSLCert, sslKey: at.SSLKey,
	})
	if err != nil {
		return nil, err
	}
	out := &Database{}
	var look database // explains what the drivers say
	switch c := c.(type) {
	case mysqlConnector:
		if out.DB, err = c.pool(nil); err != nil {
			return nil, err
		}
		out.Server, out.Name = c.conf.Addr, c.conf.DBName
		look = &mysqlDatabase{db: out.DB, conf: c.conf}
	case pgConnector:
		conf, err := c.config()
		if err != nil {
			return nil, err
		}
		maps.Copy(conf.RuntimeParams, map[string]string{"extra_float_digits": "3", "IntervalStyle": "iso_8601", "bytea_output": "hex"})
		conf.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
		access := stdlib.OptionBeforeConnect(func(ctx context.Context, conf *pgx.ConnConfig) error {
			return dbaccess.Postgres(ctx, at.Access, &conf.Config)
		})
		out.DB, out.Postgres, out.Server, out.Name = stdlib.OpenDB(*conf, access), true, c.at, c.database
		look = &pgDatabase{pgConnector: c, conf: conf}
	}
	if err := out.PingContext(ctx); err != nil {
		_ = out.Close()
		return nil, look.explain(err)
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
	_, postgres := d.(pgDialect)
	format, underscores := naming(config, v)
	shared := namer(format, v, d)
	return &connectors.Tables{
		Database: databaseOf(v),
		Target: func(src *record.Table, topic string) (schema, table string) {
			if underscores {
				topic = strings.ReplaceAll(topic, ".", "_")
			}
			n := shared // a copy, because Name writes to it
			if postgres {
				schema, table = splitName(n.Name(src, topic))
				return shortName(true, schema), shortName(true, table)
			}
			return "", shortName(false, n.Name(src, topic))
		},
		ZeroNull: v.String(ZeroDates) == "null",
		Repairs:  actions[v.String(InsertMode)] == doUpsert,
		Deletes:  v.Bool(DeleteEnabled),
	}, nil
}
