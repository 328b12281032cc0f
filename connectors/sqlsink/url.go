package sqlsink

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// dialects by the scheme of connection.url.
var dialects = map[string]dialect{
	"mysql": mysqlDialect{}, "mariadb": mysqlDialect{}, "postgres": pgDialect{}, "postgresql": pgDialect{},
}

const urlForms = "mysql://user:password@host:port/database or postgres://user:password@host:port/database"

// parseURL finds out how a database is spoken to, and where it is.
func parseURL(text string, k settings) (dialect, connector, error) {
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
		k.user = u.User.Username()
		if p, ok := u.User.Password(); ok {
			k.password = p
		}
	} else if q.Get("user") != "" {
		k.user = q.Get("user")
		if p := q.Get("password"); p != "" {
			k.password = p
		}
	}
	c, err := d.parse(u, k)
	return d, c, err
}
