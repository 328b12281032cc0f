package mysqlcdc

import (
	"context"
	"database/sql"
	"errors"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// places tells others where the captured tables are.
func places(config map[string]string) (*connectors.Tables, error) {
	s, problems := parseSettings("", config["name"], config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	t := s.Tables(s.filter.Filter, connectors.Database{
		URL: "mysql://" + s.addr() + "/information_schema", User: s.user, Password: s.password, SSLMode: s.sslMode,
		SSLCA: s.sslCA, SSLCert: s.sslCert, SSLKey: s.sslKey, Access: s.access,
	})
	t.Head = logHead
	return t, nil
}

// logHead looks where the binlog ends.
func logHead(ctx context.Context, db *sql.DB) (func(map[string]any) bool, error) {
	end, err := endOf(ctx, db, "SHOW BINARY LOG STATUS")
	if err != nil && ctx.Err() == nil {
		end, err = endOf(ctx, db, "SHOW MASTER STATUS") // as MariaDB and MySQL before 8.4 call it
	}
	if err != nil {
		return nil, err
	}
	return func(position map[string]any) bool {
		p, err := decodePosition(position)
		return err == nil && !p.Active && p.at.Compare(end) >= 0
	}, nil
}

func endOf(ctx context.Context, db *sql.DB, statement string) (logPos, error) {
	rows, err := db.QueryContext(ctx, statement)
	if err != nil {
		return logPos{}, err
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return logPos{}, err
	}
	if !rows.Next() || len(names) < 2 {
		return logPos{}, errors.Join(errors.New("the server reports no binlog position"), rows.Err())
	}
	values, into := make([]sql.NullString, len(names)), make([]any, len(names))
	for i := range values {
		into[i] = &values[i]
	}
	err = rows.Scan(into...)
	return logPos{values[0].String, atoi(values[1].String)}, err
}
