package clickhousesink

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
)

// Scheme begins the URLs that Open takes.
const Scheme = "clickhouse"

// Database reads the sink's tables for comparisons. Several goroutines may use it.
type Database struct {
	c *client
	// Server is the address without secrets, and Name the database.
	Server, Name string
	// VersionColumn and DeletedColumn are the names of the sink's own columns.
	VersionColumn, DeletedColumn string
}

// Open connects to clickhouse://user:password@host:port/database. The URL's parameters are config
// keys of the sink, such as ssl=false.
func Open(ctx context.Context, at connectors.Database) (*Database, error) {
	u, err := url.Parse(at.URL)
	if err != nil { // its text would show the password
		return nil, errors.New("the URL does not have the form clickhouse://user:password@host:port/database")
	}
	password, _ := u.User.Password()
	config := map[string]string{
		keyHost: u.Hostname(), keyPort: u.Port(), keyDatabase: strings.TrimPrefix(u.Path, "/"),
		keyUser: cmp.Or(at.User, u.User.Username()), keyPassword: cmp.Or(at.Password, password),
		webclient.SSLCA: at.SSLCA, webclient.SSLCert: at.SSLCert, webclient.SSLKey: at.SSLKey,
	}
	for key, values := range u.Query() {
		config[key] = values[0]
	}
	maps.DeleteFunc(config, func(_, value string) bool { return value == "" })
	v, problems := spec.Parse(config)
	if problems = append(problems, spec.Unknown(config)...); len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	c, err := connect(ctx, v)
	if err != nil {
		return nil, err
	}
	c.settings.Set("wait_end_of_query", "1") // or an exception could follow the first rows
	return &Database{
		c: c, Server: hostPort(v), Name: v.String(keyDatabase),
		VersionColumn: v.String(keyVersion), DeletedColumn: v.String(keyDeleted),
	}, nil
}

func hostPort(v configdef.Values) string {
	return net.JoinHostPort(v.String(keyHost), strconv.FormatInt(v.Int(keyPort), 10))
}

// Close ends the connections.
func (d *Database) Close() error {
	d.c.close()
	return nil
}

// Query runs a statement, and calls each for every row of its result; NULL is nil. If each is nil,
// the statement has no result. connectors.IsRetriable tells whether a retry can help.
func (d *Database) Query(ctx context.Context, q string, each func(values [][]byte)) error {
	if each == nil {
		_, err := d.c.send(ctx, d.c.settings, []byte(q))
		return err
	}
	resp, err := d.c.post(ctx, d.c.settings, []byte(q+" FORMAT TabSeparatedWithNames"))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		b, _ := io.ReadAll(io.LimitReader(resp.Body, answerMax)) // the status alone is an answer
		return d.c.failure(resp, b)
	}
	in := bufio.NewReader(resp.Body)
	for columns := 0; ; {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		}
		if err != nil {
			return connectors.Retriable(fmt.Errorf("the connection to %s broke during the response: %w", d.c.url, err))
		}
		values := bytes.Split(line[:len(line)-1], []byte("\t"))
		if columns == 0 {
			columns = len(values)
			continue
		}
		if len(values) != columns {
			return d.c.failure(resp, line)
		}
		for i, v := range values {
			if values[i] = nil; string(v) != `\N` {
				values[i] = unescape(v, '\\')
			}
		}
		each(values)
	}
}

// places tells others where the sink's tables are.
func places(config map[string]string) (*connectors.Tables, error) {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	byTopic, err := parseMap(v.String(keyTableMap))
	if err != nil {
		return nil, err
	}
	m, routes := modeOf(v), tables.RoutesOf(v)
	u := url.URL{Scheme: Scheme, Host: hostPort(v), Path: "/" + v.String(keyDatabase), RawQuery: url.Values{
		keySSL: {strconv.FormatBool(v.Bool(keySSL))}, keySettings: {v.String(keySettings)},
		keyVersion: {v.String(keyVersion)}, keyDeleted: {v.String(keyDeleted)},
	}.Encode()}
	return &connectors.Tables{
		Database: connectors.Database{
			URL: u.String(), User: v.String(keyUser), Password: v.String(keyPassword),
			SSLCA: v.String(webclient.SSLCA), SSLCert: v.String(webclient.SSLCert), SSLKey: v.String(webclient.SSLKey),
		},
		Target: func(src *record.Table, topic string) (schema, table string) {
			namer := tables.Namer{Format: m.format, Routes: routes}
			return "", cmp.Or(byTopic[topic], namer.Name(src, topic))
		},
		ZeroNull: v.String(keyZeroDates) == "null", Repairs: !m.insert, Deletes: m.deletes,
	}, nil
}
