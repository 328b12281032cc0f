package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The kinds of databases, as the script of the servers names them.
const (
	mariadb    = "mariadb"
	mySQL      = "mysql"
	postgres   = "postgres"
	clickHouse = "chdb"
	// secondMariaDB is another instance, which can be a replica of the first.
	secondMariaDB = mariadb + "-second"
	// crowdedPostgres has slots and connections for 500 pipelines.
	crowdedPostgres = postgres + "-crowded"
	// These servers sync each commit to disk. coldMySQL can be a replica, and also reads most pages
	// from disk.
	durablePostgres = postgres + "-durable"
	durableMariaDB  = mariadb + "-durable"
	coldMySQL       = mySQL + "-cold"
)

var durableInnoDB = []string{"innodb_flush_log_at_trx_commit=1", "innodb_flush_method=O_DIRECT", "sync_binlog=1"}

// serverOptions override the settings that all servers of a kind have.
var serverOptions = map[string][]string{
	secondMariaDB:   {"server-id=2"},
	durablePostgres: {"fsync=on", "synchronous_commit=on", "max_connections=500"},
	durableMariaDB:  durableInnoDB,
	coldMySQL: append([]string{"server-id=2", "innodb_buffer_pool_size=8M", "replica_parallel_workers=16"},
		durableInnoDB...),
}

// server is a running database server.
type server struct {
	kind, addr string
}

// database returns the server of that kind, and starts it at the first call.
func (e *env) database(ctx context.Context, name string) (server, error) {
	if s, ok := e.databases[name]; ok {
		return s, nil
	}
	kind, suffix, _ := strings.Cut(name, "-")
	args := []string{kind, "up", "--instance", instance + suffix}
	if name == crowdedPostgres {
		args = append(args, "--opt", "max_replication_slots=520", "--opt", "max_wal_senders=520",
			"--opt", "max_connections=4000")
	} else if kind == postgres { // a subscription waits for the second setting before it starts a worker
		args = append(args, "--opt", "max_locks_per_transaction=1024", "--opt", "wal_retrieve_retry_interval=100",
			"--opt", "track_commit_timestamp=on")
	} else if kind != clickHouse {
		args = append(args, "--opt", "innodb_buffer_pool_size=1G",
			"--opt", "net_write_timeout=3600") // a busy machine reads slowly
	}
	for _, option := range serverOptions[name] {
		args = append(args, "--opt", option)
	}
	out, err := e.servers(ctx, args...)
	if err != nil {
		return server{}, err
	}
	_, addr, _ := strings.Cut(out, "@") // …@tcp(HOST:PORT)/ or …@HOST:PORT/postgres
	addr, _, _ = strings.Cut(strings.TrimPrefix(addr, "tcp("), "/")
	e.databases[name] = server{kind, strings.TrimSuffix(addr, ")")}
	return e.databases[name], nil
}

func (s server) open(database string) (*sql.DB, error) {
	if s.kind == postgres {
		return sql.Open("pgx", "postgres://cdc:cdc@"+s.addr+"/"+database)
	}
	return sql.Open("mysql", "cdc:cdc@tcp("+s.addr+")/"+database+"?multiStatements=true")
}

// askClickHouse returns the answer to a statement.
func (s server) askClickHouse(database, statement string) (string, error) {
	lines, err := testkit.ClickHouse{Addr: s.addr, User: "cdc", Password: "cdc", Name: database}.Try(statement)
	return strings.Join(lines, "\n"), err
}

// create replaces a database with an empty one, and connects to it. ClickHouse has no connection.
func (s server) create(ctx context.Context, database string) (*sql.DB, error) {
	first, statements := "", []string{"drop database if exists " + database, "create database " + database}
	if s.kind == postgres { // which drops the database's replication slots with it
		first, statements[0] = "postgres", statements[0]+" with (force)"
	}
	if s.kind == clickHouse {
		_, errDrop := s.askClickHouse("", statements[0])
		_, errCreate := s.askClickHouse("", statements[1])
		return nil, errors.Join(errDrop, errCreate)
	}
	admin, err := s.open(first)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(execute(ctx, admin, statements...), admin.Close()); err != nil {
		return nil, err
	}
	return s.open(database)
}

func execute(ctx context.Context, db *sql.DB, statements ...string) error {
	for _, statement := range statements {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			begin, _, _ := strings.Cut(statement, "(")
			return fmt.Errorf("%s: %w", begin, err)
		}
	}
	return nil
}
