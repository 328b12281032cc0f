package postgres

import (
	"context"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// replicaRole says whether a session of PostgreSQL has session_replication_role=replica, which switches off foreign
// keys and ordinary triggers.
type replicaRole uint8

const (
	roleUnwanted replicaRole = iota
	roleWanted
	roleGranted
	roleDenied
)

// askForRole sets the role if it is wanted. The connection is in no transaction.
func (p *pgDatabase) askForRole(ctx context.Context) error {
	if p.role != roleWanted {
		return nil
	}
	granted, err := p.setRole(ctx)
	switch {
	case granted:
		p.role = roleGranted
	case err != nil && p.Judge(err) == sqldb.Passing:
		return err
	default:
		p.role = roleDenied
	}
	return nil
}

// setRole catches a refusal in the server, which would otherwise log an error for each attempt.
func (p *pgDatabase) setRole(ctx context.Context) (granted bool, err error) {
	const set = "SET session_replication_role=replica"
	_, err = p.conn.Exec(ctx, "DO $$BEGIN "+set+"; EXCEPTION WHEN insufficient_privilege THEN NULL; END$$")
	if err != nil && p.Judge(err) != sqldb.Passing { // the user may lack PL/pgSQL
		_, err = p.conn.Exec(ctx, set)
	}
	if err != nil {
		return false, err
	}
	err = p.conn.QueryRow(ctx, "SELECT current_setting('session_replication_role')='replica'").Scan(&granted)
	return granted, err
}

func (p *pgDatabase) ChecksForeignKeys() bool { return p.role != roleGranted }

func (p *pgDatabase) ForeignKeyFix() string {
	return "GRANT SET ON PARAMETER session_replication_role TO " + dialect{}.Column(p.keys.User) +
		"; -- before PostgreSQL 15, the user must be a superuser"
}

// streamLockTimeout keeps a locked table from stopping the others.
const streamLockTimeout = "SET LOCAL lock_timeout='10s'"

func (p *pgDatabase) ForStream(context.Context) (sqldb.Database, error) {
	p.role = max(p.role, roleWanted)
	p.begin = "BEGIN ISOLATION LEVEL READ COMMITTED; " + streamLockTimeout
	return p, nil
}
