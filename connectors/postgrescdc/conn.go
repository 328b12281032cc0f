package postgrescdc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/clienttls"
	"github.com/millrace/millrace/connectors/internal/postgres"
	"github.com/millrace/millrace/internal/network/dbaccess"
	"github.com/millrace/millrace/internal/network/dbsession"
)

// conn is one connection. A context given to a call ends the connection when it ends.
type conn struct {
	c   *pgconn.PgConn
	set *settings
}

// sessionParams complete the settings that make values look the same in queries and in the log.
var sessionParams = map[string]string{
	"datestyle": "ISO, MDY", "lc_monetary": "C", "search_path": `"$user", public`, "lock_timeout": "10000",
	// A policy that would hide rows from a read is then an error. The log has all rows.
	"row_security": "off",
	// A load keeps its snapshot while it waits for Kafka.
	"idle_in_transaction_session_timeout": "0",
	// No query of the connector computes enough to repay its compilation.
	"jit": "off",
}

// dial opens a connection for queries.
func (s *settings) dial(ctx context.Context) (*conn, error) {
	return s.connect(ctx, nil)
}

// dialReplication opens a connection for replication commands.
func (s *settings) dialReplication(ctx context.Context) (*conn, error) {
	return s.connect(ctx, map[string]string{"replication": "database"})
}

func (s *settings) connect(ctx context.Context, params map[string]string) (*conn, error) {
	tlsConfig, err := s.tls()
	if err != nil {
		return nil, err
	}
	// What the environment and its files say of other connections must not reach this one: only the form of the config comes from there.
	cfg, err := pgconn.ParseConfig("host=x user=x password=x dbname=x sslmode=disable")
	if err != nil {
		return nil, fmt.Errorf("cannot read the environment's settings for PostgreSQL: %w", err)
	}
	cfg.Host, cfg.Port, cfg.User, cfg.Password, cfg.Database = s.host, uint16(s.port), s.user, s.password, s.db
	cfg.TLSConfig, cfg.Fallbacks = tlsConfig, nil
	if tlsConfig != nil && (s.sslMode == "prefer" || s.sslMode == "allow") {
		cfg.Fallbacks = []*pgconn.FallbackConfig{{Host: s.host, Port: uint16(s.port)}}
	}
	if cfg.ChannelBinding = s.channelBinding; s.channelBinding == "require" {
		cfg.RequireAuth = "scram-sha-256" // the driver checks the binding only in such a login
	}
	cfg.ConnectTimeout = s.connectTimeout
	cfg.RuntimeParams = map[string]string{"application_name": "millrace " + s.name}
	maps.Copy(cfg.RuntimeParams, params)
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 6}
	dialer := &net.Dialer{Timeout: s.connectTimeout, KeepAliveConfig: keepAlive} // else a dead server is waited for in vain
	cfg.DialFunc = dialer.DialContext
	prepare := func(ctx context.Context, cfg *pgconn.Config) error { return dbaccess.Postgres(ctx, s.access, cfg) }
	s.session.Configure(cfg, prepare)
	ctx, cancel := context.WithTimeout(ctx, s.connectTimeout)
	defer cancel()
	if err := prepare(ctx, cfg); err != nil {
		return nil, err
	}
	c, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, s.explain("connect to "+s.addr(), err)
	}
	out := &conn{c, s}
	s.owner.MarkPostgres(ctx, out.query, c.PID())
	return out, nil
}

func (s *settings) addr() string { return net.JoinHostPort(s.host, strconv.Itoa(s.port)) }

var tlsKeys = clienttls.Keys{CA: keySSLCA, Cert: keySSLCert, Key: keySSLKey}

func (s *settings) tls() (*tls.Config, error) {
	c, err := tlsKeys.Database(s.host, sslModes[s.sslMode], s.sslCA, s.sslCert, s.sslKey)
	if bad, ok := errors.AsType[*clienttls.FileError](err); ok {
		return nil, sslProblem(bad.Key, bad.File, bad.Err.Error())
	}
	return c, err
}

func sslProblem(key, value, problem string) error {
	return configdef.AsError([]configdef.Problem{configdef.Invalid(key, value, problem+".")})
}

// The SQLSTATEs that mean something here.
const (
	stateObjectInUse   = "55006" // the slot is active
	stateNotThere      = "42704" // no such slot, publication or type
	statePrerequisite  = "55000" // the slot was invalidated, wal_level is too low
	statePrivilege     = "42501"
	statePassword      = "28P01"
	stateAuthorization = "28000"
	stateNoDatabase    = "3D000"
	stateNoTable       = "42P01"
	stateNoSchema      = "3F000"
	stateNoColumn      = "42703"
	stateLimit         = "53400" // slots, walsenders
	stateDuplicate     = "42710"
	stateDatatype      = "42804"
	stateNoFunction    = "42883"
	stateInternal      = "XX000"
	stateNoFile        = "58P01"
	stateCannotConnect = "57P03" // the server starts or shuts down
)

func stateOf(err error) string {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pg.Code
	}
	return ""
}

// explain wraps an error of the server's or the network's: the way out where there is one, and Retriable where it may pass by itself.
func (s *settings) explain(doing string, err error) error {
	if refusal := s.sslRefusal(err); refusal != nil {
		return fmt.Errorf("%s: %w", doing, refusal)
	}
	if errors.Is(err, dbsession.ErrPooled) {
		return fmt.Errorf("%s: %w", doing, dbsession.ErrPooled)
	}
	err = postgres.Cause(err)
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok { // the network's, or a deadline's
		return connectors.Retriable(fmt.Errorf("%s: %w", doing, err))
	}
	wrap := func(way string) error { return fmt.Errorf("%s: %s (SQLSTATE %s); %s", doing, pg.Message, pg.Code, way) }
	lost := func() error {
		way := s.lostWay(nil)
		return &slotLostError{configdef.WithMentions(wrap(way.Text), way.Mentions)}
	}
	switch {
	case pg.Code == stateObjectInUse:
		return connectors.Retriable(wrap(fmt.Sprintf("another connection uses slot %s. If another connector uses the slot, give each connector its own %s. If it is an earlier connection of this source, wait until the server ends it (wal_sender_timeout)", s.slot, keySlot)))
	case pg.Code == statePrerequisite && (strings.Contains(pg.Message, "can no longer get changes") || strings.Contains(pg.Message, "invalidated")):
		return lost()
	case pg.Code == stateNotThere && strings.Contains(pg.Message, "publication") && pg.Routine != "PublicationDropTables":
		return cdc.PositionLost(wrap(fmt.Sprintf("the publication was dropped, or is newer than the slot's position: "+
			"create it, then drop slot %s", s.slot)))
	case pg.Code == stateNotThere && strings.Contains(pg.Message, "replication slot"):
		return lost()
	case pg.Code == stateLimit && strings.Contains(pg.Message, "slots"):
		return wrap("raise max_replication_slots on the server, or drop unused slots (SELECT * FROM pg_replication_slots WHERE NOT active)")
	case pg.Code == statePrivilege && pg.Routine == "check_enable_rls": // whatever language the message is in
		return fmt.Errorf("%s: %w; the log has all rows, so Millrace must be able to read all rows: run ALTER ROLE %s BYPASSRLS, or make it a member of the role that owns the table (unless the table has FORCE ROW LEVEL SECURITY)", doing, err, quoteName(s.user))
	case pg.Code == stateInternal && (strings.HasPrefix(pg.Message, "cache lookup failed") ||
		strings.HasPrefix(pg.Message, "could not open relation")): // a catalog function has met a concurrent DROP
		return connectors.Retriable(fmt.Errorf("%s: %w", doing, err))
	case pg.Code == stateNoDatabase: // a restore from a dump drops the database, and creates it again
		return connectors.Retriable(fmt.Errorf("%s: %w", doing, err))
	case pg.Code == statePrivilege, pg.Code == statePassword, pg.Code == stateAuthorization:
		return fmt.Errorf("%s: %w", doing, err)
	}
	switch pg.Code[:2] {
	case "08", "40", "53", "55", "57", "58": // connection, conflicts, resources, locks, shutdown, the server's disk
		return connectors.Retriable(fmt.Errorf("%s: %w", doing, err))
	}
	return fmt.Errorf("%s: %w", doing, err)
}

// sslRefusal names the key behind a connection that fails over TLS; nil: TLS is not why.
func (s *settings) sslRefusal(err error) error {
	var host x509.HostnameError
	switch text := err.Error(); {
	case errors.As(err, &host):
		return sslProblem(keySSLMode, s.sslMode, fmt.Sprintf("the server's certificate is not valid for %s: %v; "+
			"connect by a name that it contains, or use verify-ca with the file of its authority", s.host, host))
	case errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, new(x509.CertificateInvalidError)):
		return sslProblem(keySSLCA, s.sslCA, fmt.Sprintf("the server's certificate is not trusted: %v; set this key to the file of the certificate authority", err))
	case strings.Contains(text, "server refused TLS") && s.sslMode != "prefer": // which goes on without
		return sslProblem(keySSLMode, s.sslMode, "the server does not support TLS; use prefer or disable, or enable ssl on the server")
	case strings.Contains(text, "no pg_hba.conf entry") && s.sslMode == "disable":
		return sslProblem(keySSLMode, s.sslMode, fmt.Sprintf("the server's pg_hba.conf does not allow this connection (%v); if it requires encryption, use require", err))
	}
	return nil
}

// slotLostError says that the log to go on from is gone.
type slotLostError struct{ err error }

func (e *slotLostError) Error() string        { return e.err.Error() + cdc.Leftovers.Connector }
func (e *slotLostError) PipelineText() string { return e.err.Error() + cdc.Leftovers.Pipeline }
func (e *slotLostError) Unwrap() error        { return cdc.PositionLost(e.err) }

// lostWay says what may be missing behind a place, and the way out.
func (s *settings) lostWay(p *position) configdef.Phrase {
	what := "changes"
	if p != nil {
		what = "changes after " + p.at.String()
		if p.timeUS > 0 {
			what += " (" + time.UnixMicro(p.timeUS).UTC().Format(time.RFC3339) + ")"
		}
	}
	return configdef.Phrasef("Millrace may have missed %s: drop slot %s if it still exists, or set %s=when_needed",
		what, s.slot, configdef.Ref(keySnapshotMode))
}

func (c *conn) close() {
	if c == nil {
		return
	}
	if c.c.IsClosed() { // after an error pgx says goodbye by itself, in the background
		_ = c.c.Conn().Close()
		return
	}
	_ = c.c.Conn().SetDeadline(time.Now().Add(time.Second))
	c.c.Frontend().Send(&pgproto3.Terminate{}) // else the server's log complains
	_ = c.c.Frontend().Flush()
	_ = c.c.Conn().Close()
}

func (c *conn) exec(ctx context.Context, sql string) error {
	if _, err := c.c.Exec(ctx, sql).ReadAll(); err != nil {
		return c.set.explain(doing(sql), err)
	}
	return nil
}

// doing names a statement in an error.
func doing(sql string) string {
	if len(sql) > 60 {
		sql = sql[:60] + "…"
	}
	return "run " + sql
}

// query returns all rows; null is an empty text.
func (c *conn) query(ctx context.Context, sql string) ([][]string, error) {
	var out [][]string
	err := c.stream(ctx, sql, func(vals [][]byte) error {
		row := make([]string, len(vals))
		for i, v := range vals {
			row[i] = string(v)
		}
		out = append(out, row)
		return nil
	})
	return out, err
}

// one returns the only row; nil without one.
func (c *conn) one(ctx context.Context, sql string) ([]string, error) {
	rows, err := c.query(ctx, sql)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	return rows[0], nil
}

// stream calls each with each row of a statement's answer. The values are valid until it returns; null is nil.
func (c *conn) stream(ctx context.Context, sql string, each func(vals [][]byte) error) error {
	answer := c.c.Exec(ctx, sql)
	for answer.NextResult() {
		rows := answer.ResultReader()
		for rows.NextRow() {
			if err := each(rows.Values()); err != nil {
				c.abandon()
				_ = answer.Close()
				return err
			}
		}
	}
	if err := answer.Close(); err != nil {
		return c.set.explain(doing(sql), err)
	}
	return nil
}

// abandon ends the connection at once: the rest of an answer could be long.
func (c *conn) abandon() { _ = c.c.Conn().Close() }
