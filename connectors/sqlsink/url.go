package sqlsink

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/mysql"
	"github.com/millrace/millrace/connectors/sqlsink/internal/postgres"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// dialects by the scheme of connection.url.
var dialects = map[string]sqldb.Dialect{
	"mysql": mysql.Dialect, "mariadb": mysql.Dialect, "postgres": postgres.Dialect, "postgresql": postgres.Dialect,
}

const urlForms = "mysql://user:password@host:port/database or postgres://user:password@host:port/database"

// parseURL finds out how a database is spoken to, and where it is.
func parseURL(text string, k sqldb.Settings) (sqldb.Dialect, sqldb.Connector, error) {
	u, err := url.Parse(strings.TrimPrefix(text, "jdbc:"))
	if err != nil || u.Host == "" {
		return nil, nil, errors.New("the URL does not have the form " + urlForms)
	}
	d := dialects[u.Scheme]
	if d == nil {
		return nil, nil, fmt.Errorf("unknown database type %q; use mysql, mariadb or postgres", u.Scheme)
	}
	if strings.Trim(u.Path, "/") == "" {
		return nil, nil, errors.New("the URL has no database name: " + urlForms)
	}
	q := u.Query() // where JDBC's URLs have the login
	if u.User != nil {
		k.User = u.User.Username()
		if p, ok := u.User.Password(); ok {
			k.Password = p
		}
	} else if q.Get("user") != "" {
		k.User = q.Get("user")
		if p := q.Get("password"); p != "" {
			k.Password = p
		}
	}
	c, err := d.Parse(u, k)
	return d, c, err
}
