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
	_, err := p.conn.Exec(ctx, "SET session_replication_role=replica")
	switch {
	case err == nil:
		p.role = roleGranted
	case p.Judge(err) == sqldb.Passing:
		return err
	default:
		p.role = roleDenied
	}
	return nil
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
