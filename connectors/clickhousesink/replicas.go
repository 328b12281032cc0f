package clickhousesink

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
)

// A load balancer gives each request to another replica, and one that is behind has older versions
// of rows. What is read there to complete an update would be written as the newest. So replicas are
// asked whether they have all that was written before, and only the answer of one that has counts.

// caughtUp asks for the replica's name, and whether its table lacks inserts that others have: those
// that it has not heard of, and those that it has yet to fetch.
const caughtUp = "SELECT hostName(), toString(count())" + fromLagging

const fromLagging = " FROM system.replicas " +
	"WHERE database=currentDatabase() AND table=%s AND (log_pointer<=log_max_index OR inserts_in_queue>0)"

const sequential = " SETTINGS select_sequential_consistency=1"

// thrown is the server's exception for throwIf.
const thrown = 395

// staleGuard returns an end for the condition of an INSERT SELECT, with which it reads all rows of
// a table or fails. A separate check could reach another replica.
func (db *session) staleGuard(ctx context.Context, table string) (string, error) {
	switch engine, err := db.engine(ctx, table); {
	case strings.HasPrefix(engine, "Shared"):
		return sequential, nil
	case strings.HasPrefix(engine, "Replicated"):
		return fmt.Sprintf(" AND NOT (SELECT throwIf(count()>0)"+fromLagging+")", literal(table)), nil
	default:
		return "", err
	}
}

func errBehind(table string) error {
	return connectors.Retriable(fmt.Errorf("the replicas of %s are behind, but the sink needs the newest rows. "+
		"It tries again; see inserts_in_queue in system.replicas", table))
}

// replicaWait is how long to look for a replica that has all; replicaPause is the pause between two
// questions. Tests shorten them.
var replicaWait, replicaPause = 5 * time.Second, 50 * time.Millisecond

// readAll runs a SELECT of so many columns of text, which sees all that was written to the table
// before.
func (db *session) readAll(ctx context.Context, table, q string, columns int) ([][]string, error) {
	engine, err := db.engine(ctx, table)
	switch {
	case err != nil:
		return nil, err
	case strings.HasPrefix(engine, "Shared"): // ClickHouse Cloud's
		return db.query(ctx, q+sequential)
	case !strings.HasPrefix(engine, "Replicated"):
		return db.query(ctx, q)
	}
	// Nobody writes what is looked for while this runs, so a replica that has it once has it.
	q = "SELECT ''," + strings.TrimPrefix(q, "SELECT ") + " UNION ALL SELECT hostName()" + strings.Repeat(",''", columns)
	whole := map[string]bool{}
	begun := time.Now()
	for round := 1; ; round++ {
		for range round { // ever more, or a balancer that takes turns would have the same ones answer each time
			state, err := db.query(ctx, fmt.Sprintf(caughtUp, literal(table)))
			if se, ok := errors.AsType[*serverError](err); ok && se.code == accessDenied {
				return nil, connectors.WithCode(fmt.Errorf("table %s is replicated, so the sink must check its replicas: "+
					"run GRANT SELECT ON system.replicas TO %s: %w", table, db.quotedUser(), se), connectors.CodeMissingPrivilege, "")
			} else if err != nil {
				return nil, err
			}
			if len(state) != 1 || len(state[0]) != 2 {
				return nil, errors.New("the server's response is not in the format that the query requested")
			}
			whole[state[0][0]] = state[0][1] == "0"
		}
		rows, host, err := db.readFrom(ctx, q)
		if err != nil || whole[host] {
			return rows, err
		}
		if time.Since(begun) > replicaWait {
			return nil, errBehind(table)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(replicaPause):
		}
	}
}

// readFrom runs a query whose rows begin with an empty text, but for the one that names the
// replica.
func (db *session) readFrom(ctx context.Context, q string) (rows [][]string, host string, err error) {
	answer, err := db.query(ctx, q)
	for _, r := range answer {
		if r[0] != "" {
			host = r[0]
		} else {
			rows = append(rows, r[1:])
		}
	}
	return rows, host, err
}

// engine is that of a table; empty: there is none.
func (db *session) engine(ctx context.Context, table string) (string, error) {
	db.mu.Lock()
	e, ok := db.engines[table]
	db.mu.Unlock()
	if ok {
		return e, nil
	}
	rows, err := db.describe(ctx, systemTables, "engine", table)
	if err != nil || len(rows) == 0 {
		return "", err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.engines == nil {
		db.engines = map[string]string{}
	}
	db.engines[table] = rows[0][0]
	return rows[0][0], nil
}
