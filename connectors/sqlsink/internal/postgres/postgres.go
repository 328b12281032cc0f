package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/clienttls"
	"github.com/millrace/millrace/connectors/internal/postgres"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/internal/takeover"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/network/dbaccess"
	"github.com/millrace/millrace/internal/network/dbsession"
)

// Dialect is PostgreSQL's.
var Dialect sqldb.Dialect = dialect{}

type dialect struct{}

// Quote quotes a table's name, which may have its schema before it.
func (dialect) Quote(name string) string {
	schema, table := splitName(name)
	if schema == "" {
		return pgx.Identifier{table}.Sanitize()
	}
	return pgx.Identifier{schema, table}.Sanitize()
}

// Column quotes a column's name, in which a point is nothing but a point.
func (dialect) Column(name string) string { return pgx.Identifier{name}.Sanitize() }

// nameMax is how many bytes of a name PostgreSQL keeps. It cuts off the rest without an error, so that two tables would become one.
const nameMax = 63

func checkName(name string) error {
	if len(name) > nameMax {
		return fmt.Errorf("the name %q has %d bytes, but PostgreSQL allows only %d", name, len(name), nameMax)
	}
	return nil
}

func (dialect) CheckTable(name string) error {
	schema, table := splitName(name)
	if table == "" {
		return configdef.Errorf("the table name for %q is empty: the record has no table, or %s removes the whole name",
			name, configdef.Ref(sqldb.KeyTableFormat))
	}
	if err := cmp.Or(checkName(schema), checkName(table)); err != nil {
		return configdef.WithAdvice(err, configdef.Advice{
			Connector: ": set " + sqldb.KeyTableFormat + " so that names are shorter",
			Pipeline:  ": add routes so that names are shorter",
		})
	}
	return nil
}

// CheckColumns: the case of letters counts.
func (dialect) CheckColumns(*record.Table) error { return nil }

// AtOnce: a COPY has no limit.
func (dialect) AtOnce(int) int { return math.MaxInt }

func (dialect) TypeOf(c *record.Column, _ bool) (string, error) {
	if chosen := tables.Chosen(c); chosen != "" {
		return strings.TrimPrefix(chosen, "pg_catalog."), checkName(c.Name)
	}
	m, typ, err := tables.TypeOf(c)
	if err = cmp.Or(err, checkName(c.Name)); err != nil {
		return "", err
	}
	if keptTypes.MatchString(c.Type) {
		return strings.TrimPrefix(c.Type, "pg_catalog."), nil
	}
	if m == &tables.Other && strings.HasSuffix(typ.Base, "[]") && tables.Known(strings.TrimRight(typ.Base, "[]")) {
		element := *c
		element.Type = strings.TrimRight(c.Type, "[]")
		t, err := dialect{}.TypeOf(&element, false)
		if t == "bytea" && element.Type != t || tables.PGVector(tables.ParseType(t).Base) != "" {
			t = "text" // MySQL has no arrays: a point or vector in one is PostgreSQL's, whose values are text
		}
		return t + "[]", err
	}
	if strings.HasPrefix(m.Postgres, "bit{") && typ.N == 0 {
		typ.N = 1
	}
	return tables.Fill(m.Postgres, typ, c), nil
}

func (d dialect) CreateTable(name string, columns, key []string) string {
	if len(key) > 0 {
		columns = append(slices.Clone(columns), "PRIMARY KEY ("+strings.Join(key, ",")+")")
	}
	return "CREATE TABLE IF NOT EXISTS " + d.Quote(name) + " (\n  " + strings.Join(columns, ",\n  ") + "\n)"
}

func (d dialect) AddColumn(table, column, typ string, filled *string) string {
	q := "ALTER TABLE " + d.Quote(table) + " ADD COLUMN IF NOT EXISTS " + d.Column(column) + " " + typ
	if filled != nil {
		if t := tables.ParseType(typ); strings.HasPrefix(t.Base, "bit") {
			if n, err := strconv.ParseUint(*filled, 10, 64); err == nil { // MySQL's number
				return q + fmt.Sprintf(" DEFAULT B'%0*b'", max(t.N, 1), n)
			}
		}
		if typ == "bytea" {
			return q + fmt.Sprintf(` DEFAULT '\x%x'`, *filled)
		}
		q += " DEFAULT '" + strings.ReplaceAll(*filled, "'", "''") + "'"
	}
	return q
}

func (d dialect) WidenColumn(table string, c *sqldb.Column, typ string) string {
	q := "ALTER TABLE " + d.Quote(table) + " ALTER COLUMN " + d.Column(c.Name) + " TYPE " + typ
	if name := d.Column(c.Name); c.Text == "boolean" && typ == "smallint" {
		q = "ALTER TABLE " + d.Quote(table) + " ALTER " + name + " DROP DEFAULT, ALTER " + name + " TYPE smallint USING " +
			name + "::int"
	}
	if c.Kind == "float" && strings.HasPrefix(typ, "numeric") { // the server's own way would keep 15 digits
		q += " USING " + d.Column(c.Name) + "::text::" + typ
	}
	return q
}

// pgSSL are libpq's words for connection.ssl.mode.
var pgSSL = map[string]string{"disabled": "disable", "preferred": "prefer", "required": "require", "verify_ca": "verify-ca", "verify_identity": "verify-full"}

// Parse turns a URL into the driver's config. What the URL says itself on TLS counts.
func (dialect) Parse(u *url.URL, k sqldb.Settings) (sqldb.Connector, error) {
	q := u.Query()
	q.Del("user")
	q.Del("password")
	if schema := q.Get("currentSchema"); schema != "" { // JDBC's name
		q.Del("currentSchema")
		q.Set("search_path", schema)
	}
	if !q.Has("sslmode") && k.SSLMode != "" {
		q.Set("sslmode", pgSSL[k.SSLMode])
	}
	for name, file := range map[string]string{"sslrootcert": k.SSLCA, "sslcert": k.SSLCert, "sslkey": k.SSLKey} {
		if file != "" && !q.Has(name) {
			q.Set(name, file)
		}
	}
	for name, value := range map[string]string{"connect_timeout": "5", "application_name": "millrace"} {
		if !q.Has(name) {
			q.Set(name, value)
		}
	}
	query := strings.ReplaceAll(q.Encode(), "+", "%20") // as in libpq, a plus sign is no blank
	full := url.URL{Scheme: "postgres", Host: u.Host, Path: "/" + strings.Trim(u.Path, "/"), RawQuery: query}
	return pgConnector{
		url: full.String(), at: u.Host + full.Path, keys: k, database: strings.Trim(u.Path, "/"), writer: writerSession(),
	}, nil
}

// writerSession returns the settings of the sessions that write rows.
func writerSession() *dbsession.Postgres {
	return dbsession.NewPostgres(map[string]string{
		// A column that becomes text gets the form that it most likely got in the source.
		"intervalstyle": "postgres",
		// When the sink's machine vanishes, its locks must not outlive it by hours.
		"idle_in_transaction_session_timeout": "60s",
		"tcp_keepalives_idle":                 "15", "tcp_keepalives_interval": "5", "tcp_keepalives_count": "6",
	})
}

type pgConnector struct {
	url, at, database string
	keys              sqldb.Settings
	owner             takeover.Owner
	writer            *dbsession.Postgres
}

func (p pgConnector) Shown() string { return p.at }

// config is the driver's.
func (p pgConnector) config(session *dbsession.Postgres) (*pgx.ConnConfig, error) {
	conf, err := pgx.ParseConfig(p.url) // reads the files of certificates, which may have changed
	if err != nil {
		return nil, configdef.Errorf("%s: %w", configdef.Ref(sqldb.KeyURL), err)
	}
	conf.User, conf.Password = p.keys.User, p.keys.Password
	conf.AfterConnect = keepHome
	session.Configure(&conf.Config, func(ctx context.Context, conf *pgconn.Config) error {
		return dbaccess.Postgres(ctx, p.keys.Access, conf)
	})
	return conf, nil
}

func (p pgConnector) Connect(ctx context.Context) (sqldb.Database, error) {
	conf, err := p.config(p.writer)
	if err != nil {
		return nil, err
	}
	db := &pgDatabase{pgConnector: p, conf: conf}
	if err := db.ensure(ctx); err != nil {
		return nil, sqldb.RetriableIf(db.Judge(err) == sqldb.Passing, db.Explain(err))
	}
	return db, nil
}

func (pgConnector) ForSweep() sqldb.Connector { return nil }

func (p pgConnector) Open(ctx context.Context) (pool *sql.DB, server, database string, err error) {
	conf, err := p.config(dbsession.NewPostgres(nil))
	if err != nil {
		return nil, "", "", err
	}
	conf.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	pool = stdlib.OpenDB(*conf, stdlib.OptionBeforeConnect(func(ctx context.Context, conf *pgx.ConnConfig) error {
		return dbaccess.Postgres(ctx, p.keys.Access, &conf.Config)
	}))
	if err := pool.PingContext(ctx); err != nil {
		_ = pool.Close()
		return nil, "", "", (&pgDatabase{pgConnector: p}).Explain(err)
	}
	return pool, p.at, p.database, nil
}

// SessionAge is when a session is replaced by the next transaction, and how long it may idle. No vacuum can freeze another session's temporary tables: if they stayed for
// weeks, the server would run out of transaction ids and refuse all writes. Tests shorten it.
var SessionAge = time.Hour

// pgDatabase is one connection, made anew when it is lost or old.
type pgDatabase struct {
	pgConnector
	conf *pgx.ConnConfig
	conn *pgx.Conn
	born time.Time
	// idle closes the connection when nobody uses it. Until it is stopped, the connection is the timer's.
	idle *time.Timer
	// stages are the connection's temporary tables, by what they are for; the oldest first in order.
	stages map[string]string
	order  []string
	made   int
	// prepared has the names of the session's prepared statements, by their SQL. named counts them.
	prepared map[string]string
	named    int
	role     replicaRole
	// begin is the statement that opens a transaction, or empty for the usual one.
	begin string
	// markTransaction follows it behind a pooler, where the session has no mark of its owner.
	markTransaction string
	// open is set while a transaction is open, and altered if define has run in it.
	open, altered bool
	// readsColumnsSingly is set after the server has refused ColumnsOfAll.
	readsColumnsSingly bool
}

// ensure connects where there is no connection, or an old one that is in no transaction. Who is done with the connection calls rest.
func (p *pgDatabase) ensure(ctx context.Context) error {
	p.wake()
	if p.open {
		return nil // a new connection would commit the rest of the transaction by itself
	}
	if p.conn != nil && !p.conn.IsClosed() {
		if time.Since(p.born) < SessionAge {
			return p.askForRole(ctx)
		}
		dbsession.HangUp(p.conn.PgConn())
	}
	conn, err := p.login(ctx)
	if err != nil {
		return err
	}
	p.markSession(ctx, conn)
	p.conn, p.born, p.stages, p.order = conn, time.Now(), map[string]string{}, nil
	p.prepared, p.role = map[string]string{}, min(p.role, roleWanted)
	return p.askForRole(ctx)
}

func (p *pgDatabase) login(ctx context.Context) (*pgx.Conn, error) {
	conf := p.conf.Copy()
	if err := dbaccess.Postgres(ctx, p.keys.Access, &conf.Config); err != nil {
		return nil, err
	}
	return pgx.ConnectConfig(ctx, conf)
}

func (p *pgDatabase) Renew() { p.born = time.Time{} }

// rest leaves the connection to the timer, unless it is in a transaction.
func (p *pgDatabase) rest() {
	if conn := p.conn; conn != nil && p.idle == nil && !conn.IsClosed() && conn.PgConn().TxStatus() == 'I' {
		p.idle = time.AfterFunc(SessionAge, func() { dbsession.HangUp(conn.PgConn()) })
	}
}

// wake takes the connection back. If the timer was faster there is none.
func (p *pgDatabase) wake() {
	if p.idle != nil && !p.idle.Stop() {
		p.conn = nil
	}
	p.idle = nil
}

func (p *pgDatabase) Close() error {
	if p.wake(); p.conn == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return p.conn.Close(ctx)
}

func (p *pgDatabase) Begin(ctx context.Context) (sqldb.Transaction, error) {
	if err := p.ensure(ctx); err != nil {
		return nil, err
	}
	tx, err := p.conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.ReadCommitted, BeginQuery: p.beginQuery()})
	if err != nil {
		return nil, err
	}
	p.open = true
	return &pgTransaction{p: p, tx: tx, full: map[string]bool{}}, nil
}

// Judge implements sqldb.Database.
func (p *pgDatabase) Judge(err error) sqldb.Verdict {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		if _, bad := errors.AsType[*pgconn.ParseConfigError](err); bad || errors.Is(err, dbsession.ErrPooled) {
			return sqldb.Lasting
		}
		return sqldb.Passing
	}
	// A database that is being restored is missing, or keeps users out. Retries of a wrong password
	// could lock an account.
	_, atLogin := errors.AsType[*pgconn.ConnectError](err)
	if atLogin && hasCode(err, "3D000", "55000", "28000", "42501") && pe.Routine != "auth_failed" {
		return sqldb.Passing
	}
	switch pe.Code {
	case "40001", "40P01": // serialization, deadlock
		return sqldb.GaveWay
	case "0A000": // what the server can't do, and a plan that is no more
		if pe.Routine != "RevalidateCachedQuery" {
			return sqldb.Lasting
		}
		return sqldb.Outdated
	case "42703", "42P01", "42804": // no such column, no such table, another type
		return sqldb.Outdated
	case "55P03", "57014", "25006", "25P03", "55006": // a lock, timeouts, read only: a standby
		return sqldb.Passing
	case "21000", "P0001", "44000", "42846", "54000": // two rows of one key, RAISE of a trigger, a view's CHECK, a row too large for its index
		return sqldb.Refused
	}
	switch pe.Code[:2] {
	case "22", "23": // data, integrity
		return sqldb.Refused
	case "08", "53", "57", "58": // connection, disk and memory, shutdown, I/O
		return sqldb.Passing
	}
	return sqldb.Lasting
}

// Tight implements sqldb.Dialect: no type takes less room than another one for the same text. But a database without pgvector
// has other types for vectors.
func (dialect) Tight(typ string, _ *record.Table) string {
	switch tables.PGVector(tables.ParseType(typ).Base) {
	case "vector", "halfvec":
		return "real[]"
	case "sparsevec":
		return "text"
	}
	return typ
}

// Unfit implements sqldb.Database.
func (p *pgDatabase) Unfit(err error) string {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok:
	case pe.Code == "42704", pe.Code == "22023": // no such type, more dimensions than it has
		return "for columns of vectors the database needs pgvector: run CREATE EXTENSION vector"
	case pe.Code == "54011":
		return "the table or its key has more columns than the server allows: leave some out with " + sqldb.KeyExclude +
			", or choose another key with " + sqldb.KeyPKMode + "=record_value and " + sqldb.KeyPKFields
	}
	return ""
}

// Clash implements sqldb.Database.
func (p *pgDatabase) Clash(err error) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.Contains([]string{"23001", "23503", "23505", "23P01"}, pe.Code) // foreign keys, a unique index, EXCLUDE
}

// ForeignKey implements sqldb.Database.
func (p *pgDatabase) ForeignKey(err error) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (pe.Code == "23001" || pe.Code == "23503")
}

// Unfilled implements sqldb.Database.
func (p *pgDatabase) Unfilled(err error, s *sqldb.Shape) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pe.Code == "23502" && s.Declared() && pe.ColumnName != "" &&
		!slices.ContainsFunc(s.Fields, func(f sqldb.Field) bool { return f.To.Name == pe.ColumnName })
}

// where the server was at work when a row was refused: "COPY stage_1, line 3, column price: ..."
var copyColumn = regexp.MustCompile(`(?m)^COPY \S+, line \d+, column (\S+?)(:|$)`)

// Explain implements sqldb.Database.
func (p *pgDatabase) Explain(err error) error {
	err = postgres.Cause(err)
	pe, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		if p.Judge(err) == sqldb.Lasting {
			return configdef.Errorf("%s: %w", configdef.Ref(sqldb.KeyURL), err)
		}
		authority := configdef.Phrasef("sslrootcert in %s", configdef.Ref(sqldb.KeyURL))
		return clienttls.Unreachable("the database at "+p.at, authority, err)
	}
	switch pe.Code {
	case "28P01", "28000":
		return fmt.Errorf("the database at %s refuses the login of user %q: %w", p.at, p.keys.User, err)
	case "3D000":
		return fmt.Errorf("database %q does not exist at %s: create it: %w", p.database, p.at, err)
	case "3F000":
		return fmt.Errorf("the schema of the table does not exist at %s: create it: %w", p.at, err)
	case "42501":
		return fmt.Errorf("user %q lacks privileges at %s: grant CREATE on the schema, TEMPORARY on the database, and ALL on the tables: %w", p.keys.User, p.at, err)
	case "55000":
		if pe.Routine == "CheckCmdReplicaIdentity" {
			return fmt.Errorf("a publication at %s needs the table's key: if it belongs to a pipeline that was cut over, "+
				"delete that pipeline with --clean; otherwise give the table REPLICA IDENTITY FULL: %w", p.at, err)
		}
	case "42P10":
		return configdef.Errorf("the table at %s has no primary key or unique index on the source's key, which upserts "+
			"need: create one, or use %s=insert: %w", p.at, configdef.Ref("insert.mode"), err)
	case "23505":
		return fmt.Errorf("another row already has this value (%s); insert.mode=upsert only replaces rows with the same primary key: %w", pe.ConstraintName, err)
	}
	if p.Judge(err) != sqldb.Refused {
		return fmt.Errorf("the database at %s: %w", p.at, err)
	}
	if m := copyColumn.FindStringSubmatch(pe.Where); m != nil {
		return fmt.Errorf("column %s: %w", m[1], err)
	}
	if pe.ColumnName != "" {
		return fmt.Errorf("column %s: %w", pe.ColumnName, err)
	}
	return err
}

// BeginConcurrent implements sqldb.Database.
func (p *pgDatabase) BeginConcurrent(ctx context.Context) (sqldb.Transaction, error) {
	return p.Begin(ctx)
}
