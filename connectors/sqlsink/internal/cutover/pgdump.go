package cutover

import (
	"bytes"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/stdlib"
)

// pgDumpOldest is the first version that dumps the attachment of a partition by itself.
const pgDumpOldest = 14

var pgDumpVersion = regexp.MustCompile(`\(PostgreSQL\) (\d+)`)

// pgDumpCommand returns a command of pg_dump that no variable of libpq redirects.
func pgDumpCommand(ctx context.Context, host string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "pg_dump", args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PG") })
	cmd.Env = append(cmd.Env, "PGHOST="+host, "PGPORT=5432") // Debian's wrapper then runs its newest version
	return cmd
}

// whyNoPgDump returns why this node cannot dump both databases, or "".
func (c Databases) whyNoPgDump(ctx context.Context) (string, error) {
	needed := pgDumpOldest
	for _, d := range []*Pool{c.Source, c.Target} {
		var major int
		if err := d.QueryRowContext(ctx, "SELECT current_setting('server_version_num')::int/10000").Scan(&major); err != nil {
			return "", err
		}
		needed = max(needed, major)
	}
	out, _ := pgDumpCommand(ctx, os.TempDir(), "--version").Output() // a failed program prints no version
	m := pgDumpVersion.FindSubmatch(out)
	if m == nil {
		return fmt.Sprintf("the leader has no pg_dump; install version %d or later on the coordinators", needed), ctx.Err()
	}
	if version, _ := strconv.Atoi(string(m[1])); version < needed {
		return fmt.Sprintf("the leader has pg_dump %d; install version %d or later on the coordinators", version, needed), nil
	}
	return "", nil
}

// pgTables returns each table with the partitioned table at its top, and whether it belongs to an
// extension.
const pgTables = `WITH RECURSIVE tree(oid, root) AS (
    SELECT oid, oid FROM pg_class WHERE relkind IN ('r','p') AND NOT relispartition AND relpersistence<>'t'
    UNION ALL SELECT c.oid, root FROM tree JOIN pg_inherits ON inhparent=tree.oid JOIN pg_class c ON c.oid=inhrelid
    WHERE relispartition)
SELECT n.nspname, c.relname, m.nspname||'.'||r.relname,
  (root IN (SELECT objid FROM pg_depend WHERE classid='pg_class'::regclass AND deptype='e'))::int
FROM tree JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid=c.relnamespace
  JOIN pg_class r ON r.oid=root JOIN pg_namespace m ON m.oid=r.relnamespace
WHERE m.nspname !~ '^pg_' AND m.nspname<>'information_schema'`

// dump runs pg_dump. It leaves out the tables that the pipeline does not copy, which the user may
// not be allowed to lock.
func (c Cutover) dump(ctx context.Context, d *Pool) (*schemaDump, error) {
	args := []string{
		"--format=custom", "--compress=0", "--schema-only", "--encoding=UTF8", "--no-privileges", "--no-publications",
		"--no-subscriptions", "--no-security-labels", "--lock-wait-timeout=30000", "--no-password",
		"--username=millrace", "--dbname=millrace", "--exclude-schema=" + ownPrefix + "guard",
	}
	rows, err := d.texts(ctx, pgTables)
	if err != nil {
		return nil, err
	}
	copied := c.Tables.copiedNames()
	for _, v := range rows {
		if !copied[v[2]] && !copied[v[0]+"."+v[1]] {
			args = append(args, "--exclude-table="+d.identifier(v[0], v[1]))
		}
	}
	archive, err := d.runPgDump(ctx, args)
	if err != nil {
		return nil, fmt.Errorf("cannot dump the schema of %s: %w", d.Server, err)
	}
	return parseArchive(archive)
}

// runPgDump lends pg_dump a session of the pool through a private socket. So the program needs no
// password, and uses the pool's TLS and tunnel.
func (d *Pool) runPgDump(ctx context.Context, args []string) ([]byte, error) {
	dir, err := os.MkdirTemp("", "millrace")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	session, err := d.takeSession(ctx)
	if err != nil {
		return nil, err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", filepath.Join(dir, ".s.PGSQL.5432"))
	if err != nil {
		return nil, errors.Join(err, session.Conn.Close())
	}
	var relay sync.WaitGroup
	defer relay.Wait()
	defer session.Conn.Close()
	defer listener.Close()
	relay.Go(func() {
		if client, err := listener.Accept(); err == nil {
			relaySession(client, session)
		}
	})
	var stderr bytes.Buffer
	cmd := pgDumpCommand(ctx, dir, args...)
	cmd.Stderr = &stderr
	archive, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %.500s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return archive, nil
}

// takeSession removes a session from the pool. The caller closes its connection.
func (d *Pool) takeSession(ctx context.Context) (session *pgconn.HijackedConn, err error) {
	conn, err := d.Conn(ctx)
	if err != nil {
		return nil, err
	}
	_ = conn.Raw(func(raw any) error {
		pg := raw.(*stdlib.Conn).Conn().PgConn()
		if err = pg.SyncConn(ctx); err == nil {
			session, err = pg.Hijack()
		}
		return driver.ErrBadConn
	})
	return session, err
}

// relaySession answers a client's login itself, and then passes all bytes on. After an error it
// closes the connection, which the client reports.
func relaySession(client net.Conn, session *pgconn.HijackedConn) {
	var requests sync.WaitGroup
	defer requests.Wait()
	defer client.Close()
	backend := pgproto3.NewBackend(client, client)
	if _, err := backend.ReceiveStartupMessage(); err != nil {
		return
	}
	backend.Send(&pgproto3.AuthenticationOk{})
	for name, value := range session.ParameterStatuses {
		backend.Send(&pgproto3.ParameterStatus{Name: name, Value: value})
	}
	backend.Send(&pgproto3.BackendKeyData{ProcessID: session.PID, SecretKey: session.SecretKey})
	if backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'}); backend.Flush() != nil {
		return
	}
	requests.Go(func() { _, _ = io.Copy(session.Conn, client) })
	_, _ = io.Copy(client, session.Conn)
}
