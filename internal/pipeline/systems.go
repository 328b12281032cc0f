package pipeline

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
)

// The classes of a pipeline's connectors.
const (
	classMySQL      = "mysql"
	classPostgres   = "postgres"
	classMongoDB    = "mongodb"
	classTransform  = "transform"
	classSQL        = "sql"
	classClickHouse = "clickhouse"
	classIceberg    = "iceberg"
	classSearch     = "elasticsearch"
	classFile       = "file"
)

// Formats of a target's name that include the source's schema.
const (
	flatName   = "${database}_${table}"
	schemaName = "${database}.${table}"
)

type settings = map[string]string

// system describes the connector behind a URL's scheme.
type system struct {
	class string
	// dialect is set for SQL databases, which can be both source and target.
	dialect       string
	port          string
	needsDatabase bool
	// aliases give the config keys for short names of URL parameters.
	aliases settings
	// passesParams is true if the driver reads the other parameters.
	passesParams bool
	// connect returns the keys that follow from the address.
	connect func(a *address) settings

	// formatKey is a target's key for the format of names, and qualified is the format for tables outside the source's
	// home schema. With alwaysQualified it applies to all tables.
	formatKey, qualified string
	alwaysQualified      bool
}

var sourceSystems = map[string]*system{
	"mysql": mysqlSource, "mariadb": mysqlSource, "postgres": postgresSource, "postgresql": postgresSource,
	"mongodb": mongoSource, "mongodb+srv": mongoSource,
}

var targetSystems = map[string]*system{
	"mysql": mysqlTarget, "mariadb": mysqlTarget, "postgres": postgresTarget, "postgresql": postgresTarget,
	"clickhouse": clickHouseTarget("8123"), "clickhouse+http": clickHouseTarget("8123"),
	"clickhouse+https": clickHouseTarget("8443"),
	"elasticsearch":    searchTarget, "elasticsearch+http": searchTarget, "elasticsearch+https": searchTarget,
	"opensearch": searchTarget, "opensearch+http": searchTarget, "opensearch+https": searchTarget,
	"iceberg+http": icebergTarget, "iceberg+https": icebergTarget, "iceberg+file": icebergTarget,
	"file": fileTarget, "s3": fileTarget,
}

// mysqlTLS maps the TLS parameters of MySQL's URLs to keys with a prefix.
func mysqlTLS(prefix string) settings {
	return settings{
		"ssl-mode": prefix + "mode", "ssl-ca": prefix + "ca", "ssl-cert": prefix + "cert", "ssl-key": prefix + "key",
	}
}

func databaseLogin(a *address, more settings) settings {
	maps.Copy(more, settings{
		"database.hostname": a.host, "database.port": a.portOrDefault(),
		"database.user": a.user, "database.password": a.password,
	})
	return more
}

var mysqlSource = &system{
	class: classMySQL, dialect: classMySQL, port: "3306", aliases: mysqlTLS("database.ssl."),
	connect: func(a *address) settings { return databaseLogin(a, settings{"database.include.list": quote(a.path)}) },
}

var postgresSource = &system{
	class: classPostgres, dialect: classPostgres, port: "5432", needsDatabase: true,
	aliases: settings{
		"sslmode": "database.sslmode", "sslrootcert": "database.sslrootcert",
		"sslcert": "database.sslcert", "sslkey": "database.sslkey",
	},
	connect: func(a *address) settings { return databaseLogin(a, settings{"database.dbname": a.path}) },
}

var mongoSource = &system{
	class: classMongoDB, port: "27017", passesParams: true,
	connect: func(a *address) settings {
		server := *a
		server.user, server.password = "", ""
		c := settings{"mongodb.connection.string": server.String(), "mongodb.user": a.user, "mongodb.password": a.password}
		if a.path != "" {
			c["capture.scope"], c["capture.target"] = "database", a.path
		}
		if a.user != "" && a.scheme == "mongodb" { // mongodb+srv gets it from DNS
			c["mongodb.authsource"] = cmp.Or(a.params["authSource"], a.path)
		}
		return c
	},
}

var mysqlTarget = &system{
	class: classSQL, dialect: classMySQL, port: "3306", needsDatabase: true, aliases: mysqlTLS("connection.ssl."),
	connect: connectSQL, formatKey: "table.name.format", qualified: flatName,
}

var postgresTarget = &system{
	class: classSQL, dialect: classPostgres, port: "5432", needsDatabase: true, passesParams: true,
	connect: connectSQL, formatKey: "table.name.format", qualified: schemaName,
}

func connectSQL(a *address) settings {
	server := *a
	server.scheme, server.user, server.password = a.system.dialect, "", ""
	return settings{
		"connection.url": server.String(), "connection.user": a.user, "connection.password": a.password,
		"keyless.enabled": "true", "nul.bytes": "replace",
	}
}

func clickHouseTarget(port string) *system {
	return &system{
		class: classClickHouse, port: port, formatKey: "table.name.format", qualified: flatName,
		connect: func(a *address) settings {
			return settings{
				"hostname": a.host, "port": a.portOrDefault(), "database": a.path, "username": a.user,
				"password": a.password, "ssl": strconv.FormatBool(strings.HasSuffix(a.scheme, "https")),
			}
		},
	}
}

var searchTarget = &system{
	class: classSearch, port: "9200", formatKey: "index.name.format", qualified: flatName,
	connect: func(a *address) settings {
		return settings{"connection.url": a.httpURL(""), "connection.username": a.user, "connection.password": a.password}
	},
}

const catalogPrefix = "iceberg.catalog."

var icebergTarget = &system{
	class: classIceberg, formatKey: "table.name.format", qualified: schemaName, alwaysQualified: true,
	aliases: settings{"warehouse": catalogPrefix + "warehouse", "token": catalogPrefix + "token"},
	connect: func(a *address) settings {
		c := settings{"format.version": "2", "commit.interval.ms": "10000"} // all catalogs and readers support version 2
		if a.isLocal() {
			c[catalogPrefix+"type"], c[catalogPrefix+"warehouse"] = "hadoop", "file:///"+a.path
			return c
		}
		c[catalogPrefix+"type"], c[catalogPrefix+"uri"] = "rest", a.httpURL(a.path)
		if a.user != "" {
			c[catalogPrefix+"credential"] = a.user + ":" + a.password
		}
		return c
	},
}

var fileTarget = &system{
	class: classFile, formatKey: "file.path.format", qualified: "${database}/${table}", alwaysQualified: true,
	aliases: settings{"format": "file.format"},
	connect: func(a *address) settings {
		c := settings{"file.path": "/" + a.path, "file.format": "parquet", "rotate.interval.ms": "60000"}
		if !a.isLocal() {
			c["file.path"] = "s3://" + a.host + "/" + a.path
			c["aws.access.key.id"], c["aws.secret.access.key"] = a.user, a.password
		}
		return c
	},
}

// keyOf returns the config key that a URL's parameter sets, or "" if it sets none.
func (s *system) keyOf(param string) string {
	switch {
	case s.class == classIceberg && (strings.HasPrefix(param, "s3.") || strings.HasPrefix(param, "client.")):
		return catalogPrefix + param
	case strings.Contains(param, "."):
		return param
	}
	return s.aliases[param]
}
