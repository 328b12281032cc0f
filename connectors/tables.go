package connectors

import (
	"context"
	"database/sql"

	"github.com/millrace/millrace/connectors/record"
)

// Database is how to reach one.
type Database struct {
	// URL is mysql://host:port/database or postgres://host:port/database?parameters; of a sink
	// also clickhouse://host:port/database?parameters.
	URL            string
	User, Password string
	// SSLMode is disabled, preferred, required, verify_ca or verify_identity; the others are files.
	SSLMode, SSLCA, SSLCert, SSLKey string
	Access                          DatabaseAccess
}

// DatabaseAccess describes an SSH tunnel and a changing password. The zero value has neither.
type DatabaseAccess struct {
	// SSHHost is the bastion, and SSHHostKeys are its public keys. SSHPrivateKey is the key itself, not a file.
	SSHHost, SSHHostKeys, SSHUser, SSHPrivateKey string
	// PasswordFile is read for each connection.
	PasswordFile string
	// IAMRegion, if set, replaces the password by a token for Amazon RDS in this region.
	IAMRegion string
}

// Tables tells of the tables that a connector reads or writes, for those who compare them (millrace verify table).
type Tables struct {
	Database Database

	// Topic, of a source, is where the rows of a table go; false: it is not captured.
	Topic func(schema, table string) (topic string, captured bool)
	// OldTopic, of a source, is the name that earlier releases gave that topic: who has it goes on there. Optional.
	OldTopic func(schema, table string) string
	// Captures, of a source, reports whether a column is captured as it is.
	Captures func(schema, table, column string) bool
	// Head, of a source, looks where the database's log ends now, and returns a function that tells whether a stored position of the connector is
	// there or behind.
	Head func(ctx context.Context, db *sql.DB) (reached func(position map[string]any) bool, err error)

	// Target, of a sink, is the table that the rows of a source's table go to; its schema is empty where that is the connection's own.
	Target func(src *record.Table, topic string) (schema, table string)
	// ZeroNull, of a sink: dates that the target has not become NULL.
	ZeroNull bool
	// Repairs, of a sink: a row that comes again is written over the one that is there. Deletes: one that is deleted goes from the target, too.
	Repairs, Deletes bool
}

// Found is the row that a record leads to in a sink's target.
type Found struct {
	// Table is where it is looked for, without secrets.
	Table string
	// Columns are those of the row; none: there is no such row.
	Columns []FoundColumn
}

// FoundColumn is a column with its value as the server writes it; a nil Value is NULL.
type FoundColumn struct {
	Name, Type string
	Key        bool
	Value      []byte
}
