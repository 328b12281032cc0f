package auditsink

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// The keys.
const (
	Path        = "audit.path"
	RotateBytes = "rotate.bytes"
	URL         = "connection.url"
	User        = "connection.user"
	Password    = "connection.password"
	Table       = "audit.table"
	Secret      = "audit.secret"
)

// DefaultTable is where entries go in a database.
const DefaultTable = "millrace_audit"

const enumNames = "enum.names"

var rowEffects = configdef.RowEffects{
	Change: []string{Path, URL, Table, Secret},
	Stay:   []string{RotateBytes, User, Password, enumNames},
}

var spec = configdef.New(
	configdef.Key{
		Name: Path, Type: configdef.String, Default: "", Importance: configdef.High, Group: "Files", Width: configdef.WidthLong, Begin: true, Example: "/srv/audit",
		Doc: "Directory for the log, on the worker that runs the task. Use a shared file system if tasks may move between machines. Each partition has a chain of files below it: <topic>/<partition>/<number of the first entry>.jsonl. Set either this or connection.url.",
	},
	configdef.Key{Name: RotateBytes, Type: configdef.Long, Default: "67108864", HasMin: true, Min: 1, Importance: configdef.Low, Group: "Files", DependsOn: []string{Path}, Doc: "Size in bytes at which the task starts the next file. The chain of hashes continues in it."},
	configdef.Key{
		Name: URL, Type: configdef.String, Default: "", Importance: configdef.High, Group: "Database", Width: configdef.WidthLong, Example: "postgres://audit:${env:AUDIT_PASSWORD}@db:5432/audit",
		Doc: "Database for the log: mysql://, mariadb:// or postgres://, then user:password@host:port/database. Parameters are those of the drivers: sslmode and sslrootcert for PostgreSQL, tls for MySQL.",
	},
	configdef.Key{Name: User, Type: configdef.String, Default: "", Importance: configdef.High, Group: "Database", Doc: "User, if it is not in connection.url. If the table exists, the user needs only INSERT and SELECT on it."},
	configdef.Key{Name: Password, Type: configdef.Password, Default: "", Importance: configdef.High, Group: "Database", Doc: "Password, if it is not in connection.url."},
	configdef.Key{Name: Table, Type: configdef.String, Default: DefaultTable, Importance: configdef.Medium, Group: "Database", DependsOn: []string{URL}, Doc: "Table for the log. The connector creates it if it is missing."},
	configdef.Key{
		Name: Secret, Type: configdef.Password, Default: "", Importance: configdef.Medium, Group: "Chain", Example: "${file:/etc/millrace/audit.properties:secret}",
		Doc: "Secret that goes into each hash (HMAC). Without it, somebody who can write to both the log and Kafka can forge a whole valid chain. It cannot change once the log has entries.",
	},
	configdef.Key{
		Name: enumNames, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: "Chain",
		Doc: "Whether the entries of Canal messages have the names of ENUM and SET values, and not their numbers. " +
			"Pipelines set this key for enums: names.",
	},
).Declare(rowEffects).Cross(func(v configdef.Values) []configdef.Problem {
	path, url := v.String(Path), v.String(URL)
	if (path == "") == (url == "") {
		return []configdef.Problem{{Key: Path, Value: path, Message: fmt.Sprintf("Set either %s or %s.", Path, URL)}}
	}
	if url == "" {
		return nil
	}
	db, err := openTable(url, "", "", "t")
	if err != nil {
		return []configdef.Problem{configdef.InvalidBecause(URL, "[hidden]", err)}
	}
	db.close()
	return nil
})

func init() {
	connectors.Register(connectors.Plugin{
		Class: "audit", Kind: connectors.KindSink, Version: "1.0.0",
		Doc:  "Stores all records in a tamper-evident log, in files or in a table: append-only, chained by hashes, each record exactly once.",
		Spec: spec, KeyConverter: "bytes", ValueConverter: "bytes", Validate: validate, NewSink: func() connectors.SinkTask { return &task{} },
	})
}

// validate logs in.
func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if c := config["value.converter"]; c == "canal-json" || c == "debezium-json" {
		problems = append(problems, configdef.Invalid("value.converter", c, errRows.Error()))
	}
	if len(problems) > 0 || v.String(URL) == "" {
		return problems
	}
	db, err := openTable(v.String(URL), v.String(User), v.String(Password), v.String(Table))
	if err == nil {
		defer db.close()
		err = db.db.PingContext(ctx)
	}
	if err == nil {
		return nil
	}
	return []configdef.Problem{configdef.InvalidBecause(URL, "[hidden]", err)}
}
