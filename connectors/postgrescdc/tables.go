package postgrescdc

import (
	"context"
	"database/sql"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// sslModes are the words of connectors.Database for libpq's.
var sslModes = map[string]string{"disable": "disabled", "allow": "preferred", "prefer": "preferred", "require": "required", "verify-ca": "verify_ca", "verify-full": "verify_identity"}

// places tells others where the captured tables are.
func places(config map[string]string) (*connectors.Tables, error) {
	s, problems := parseSettings(config["name"], config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	t := s.Tables(s.filter.Filter, connectors.Database{
		URL: s.url(), User: s.user, Password: s.password, SSLMode: sslModes[s.sslMode],
		SSLCA: s.sslCA, SSLCert: s.sslCert, SSLKey: s.sslKey, Access: s.access,
	})
	t.Head = logHead
	return t, nil
}

// logHead looks where the server's log ends.
func logHead(ctx context.Context, db *sql.DB) (func(map[string]any) bool, error) {
	var text string
	if err := db.QueryRowContext(ctx, "SELECT pg_current_wal_lsn()::text").Scan(&text); err != nil {
		return nil, err
	}
	end, err := parseLSN(text)
	if err != nil {
		return nil, err
	}
	return func(position map[string]any) bool {
		p, err := decodePosition(position)
		return err == nil && !p.Active && p.at >= end
	}, nil
}
