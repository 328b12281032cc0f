package pipelinecheck

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
)

// copiesPerStatement bounds the tables that one statement of a screening locks.
const copiesPerStatement = 200

// screening probes all copies of a target in a few statements. It changes the session's settings.
type screening struct {
	conn     *sql.Conn
	postgres bool
}

// screenCopies returns a new probe for each earlier one, or nil where it cannot tell.
func screenCopies(ctx context.Context, db *contract.Database, before []*probe) (now []*probe, err error) {
	now = make([]*probe, len(before))
	err = withConn(ctx, db, func(conn *sql.Conn) (err error) {
		now, err = screening{conn, db.Postgres}.screen(ctx, before)
		return err
	})
	return now, err
}

// screen is screenCopies on the screening's connection.
func (s screening) screen(ctx context.Context, before []*probe) ([]*probe, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	now := make([]*probe, len(before))
	found, err := s.readStatistics(ctx, before)
	for at := 0; err == nil && at < len(found); at += copiesPerStatement {
		if some := found[at:min(at+copiesPerStatement, len(found))]; s.findEmpty(ctx, some) == nil {
			copy(now[at:], some)
		}
	}
	return now, err
}

func (s screening) quoted(p *probe) string {
	return verify.Place{Postgres: s.postgres, Schema: p.Schema, Table: p.Table}.Quoted()
}

// readStatistics returns probes with the server's estimates.
func (s screening) readStatistics(ctx context.Context, before []*probe) (found []*probe, _ error) {
	for _, p := range before {
		found = append(found, &probe{Schema: p.Schema, Table: p.Table})
	}
	// A statement that holds locks must give up before the server looks for deadlocks.
	settings, read := "SET lock_timeout='100ms'; SELECT set_config(name, 'off', false) FROM pg_settings WHERE name='jit'",
		s.readPostgres
	if !s.postgres {
		settings, read = "SET SESSION lock_wait_timeout=1 /*!80003 , information_schema_stats_expiry=0 */", s.readMySQL
	}
	if _, err := s.conn.ExecContext(ctx, settings); err != nil {
		return nil, err
	}
	return found, read(ctx, found)
}

func (s screening) readPostgres(ctx context.Context, probes []*probe) error {
	names := make([]string, len(probes))
	for i, p := range probes {
		names[i] = s.quoted(p)
	}
	list, _ := json.Marshal(names) // text always encodes
	query := "SELECT storage, live FROM json_array_elements_text($1) WITH ORDINALITY copy(name, place), LATERAL (" +
		strings.Replace(pgWrites, "$1", "copy.name", 1) + ") w(storage, tried, done, analyses, latest, live) ORDER BY place"
	return s.scan(ctx, query, []any{string(list)}, func(rows *sql.Rows) error {
		p := probes[0]
		probes = probes[1:]
		return rows.Scan(&p.Storage, &p.Rows)
	})
}

func (s screening) readMySQL(ctx context.Context, probes []*probe) error {
	// MariaDB opens only the tables that constants name.
	var schemas, tables []any
	for _, p := range probes {
		if tables = append(tables, p.Table); !slices.Contains(schemas, any(p.Schema)) {
			schemas = append(schemas, p.Schema)
		}
	}
	query := fmt.Sprintf("SELECT table_schema, table_name, CONCAT_WS('', create_time), COALESCE(table_rows, 0) "+
		"FROM information_schema.tables WHERE table_schema IN (?%s) AND table_name IN (?%s)",
		strings.Repeat(",?", len(schemas)-1), strings.Repeat(",?", len(tables)-1))
	found := map[string]probe{}
	err := s.scan(ctx, query, append(schemas, tables...), func(rows *sql.Rows) error {
		var p probe
		err := rows.Scan(&p.Schema, &p.Table, &p.Storage, &p.Rows)
		found[s.quoted(&p)] = p
		return err
	})
	for _, p := range probes {
		stored, ok := found[s.quoted(p)]
		if !ok { // lower_case_table_names
			stored = found[strings.ToLower(s.quoted(p))]
		}
		p.Storage, p.Rows = stored.Storage, stored.Rows
	}
	return err
}

// findEmpty makes the estimates 0 exactly for the empty tables.
func (s screening) findEmpty(ctx context.Context, probes []*probe) error {
	tests, hasRows, into := make([]string, len(probes)), make([]bool, len(probes)), make([]any, len(probes))
	for i, p := range probes {
		tests[i], into[i] = "false", &hasRows[i]
		if p.Storage != "" {
			tests[i] = "EXISTS (SELECT 1 FROM " + s.quoted(p) + ")"
		}
	}
	err := s.conn.QueryRowContext(ctx, "SELECT "+strings.Join(tests, ", ")).Scan(into...)
	for i, p := range probes {
		p.Rows = max(1, p.Rows)
		if !hasRows[i] {
			p.Rows = 0
		}
	}
	return err
}

func (s screening) scan(ctx context.Context, query string, args []any, each func(*sql.Rows) error) error {
	rows, err := s.conn.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := each(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}
