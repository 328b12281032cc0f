package endpoint

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// Postgres returns the common part of the endpoints for PostgreSQL. own precede the common
// parameters.
func Postgres(class string, own ...connectors.Param) connectors.Endpoint {
	aliases := map[string]string{"postgis": "postgres", "pgsql": "postgres"}
	for driver := range strings.FieldsSeq("psycopg psycopg2 psycopg2cffi psycopg_async asyncpg pg8000") {
		aliases["postgresql+"+driver], aliases["postgres+"+driver] = "postgresql", "postgres"
	}
	return connectors.Endpoint{
		Class: class, System: "postgres", Aliases: aliases, NeedsDatabase: true, ManyHosts: true, Sockets: true,
		Schemes: []connectors.Scheme{
			{Name: "postgres", Port: "5432", Label: "PostgreSQL"}, {Name: "postgresql", Port: "5432"},
		},
		Example: "postgres://user:password@host:5432/database", Help: "For TLS, add ?sslmode=verify-full&sslrootcert=FILE.",
		Params: append(own, poolParams, connectors.Param{
			Names: "keepalives keepalives_idle keepalives_interval keepalives_count tcpKeepAlive socketTimeout " +
				"socket_timeout loginTimeout command_timeout",
			Ignored: OwnTimeouts,
		}, connectors.Param{
			Names: "charset encoding", Ignored: OwnSession,
		}, connectors.Param{
			Names: "pgbouncer supa statement_cache_size prepared_statement_cache_size prepareThreshold " +
				"reWriteBatchedInserts stringtype preferQueryMode defaultRowFetchSize assumeMinServerVersion serverVersion " +
				"fallback_application_name sslcompression load_balance_hosts loadBalanceHosts uselibpqcompat " +
				"loggerLevel loggerFile logUnclosedConnections logServerErrorDetail autosave binaryTransfer",
			Ignored: OtherDriver,
		}),
	}
}

// NormalizePostgres gives the parameters of JDBC and other clients their names in libpq.
func NormalizePostgres(a *connectors.Address) (findings []connectors.Finding, err error) {
	for name, others := range map[string]string{
		"sslmode": "ssl-mode ssl_mode", "sslrootcert": "", "sslcert": "", "sslkey": "", "channel_binding": "channelBinding",
		"connect_timeout": "connectTimeout", "application_name": "ApplicationName", "currentSchema": "",
	} {
		Rename(a, name, others)
	}
	if kind, found := Take(a, "targetServerType"); found {
		a.Params["target_session_attrs"] = cmp.Or(map[string]string{"master": "primary"}[kind], kind)
	}
	if mode, _ := Take(a, "gssencmode"); !slices.Contains([]string{"", "disable", "allow", "prefer"}, mode) {
		return nil, errors.New("there is no support for GSSAPI encryption; replace gssencmode by sslmode=verify-full")
	}
	if a.Path == "" {
		a.Path, _ = Take(a, "dbname")
	}
	if a.Host == "" {
		if err := HostParams(a); err != nil {
			return nil, err
		}
	}
	return postgresTLS(a)
}

// HostParams moves libpq's parameters host and port into the address.
func HostParams(a *connectors.Address) error {
	host, _ := Take(a, "host")
	port, _ := Take(a, "port")
	if strings.Contains(host+port, ",") {
		return errors.New("write several hosts before the database, as in postgres://host1:5432,host2:5432/shop")
	}
	if host != "" {
		*a = a.Hosts()[0]
	}
	a.Host, a.Port = cmp.Or(host, a.Host), cmp.Or(port, a.Port)
	if a.Host == "" {
		return errors.New("the URL's host is missing; for a socket, add ?host=/var/run/postgresql")
	}
	return nil
}

// postgresTLS turns the parameters that ask for TLS into an sslmode, unless the URL has one.
func postgresTLS(a *connectors.Address) (findings []connectors.Finding, err error) {
	mode := ""
	factory, _ := Take(a, "sslfactory")
	class := factory[strings.LastIndexByte(factory, '.')+1:]
	accept, _ := Take(a, "sslaccept")
	switch ssl, _ := Take(a, "ssl"); strings.ToLower(ssl) {
	case "true": // libpq and the driver read it as require, but JDBC checks the certificate
		if a.Params["ssl"] = "true"; a.Params["sslmode"]+factory+accept == "" {
			findings = append(findings, unverified("ssl=true", "sslmode=verify-full"))
		}
	case "1":
		mode = "require"
	case "false", "0":
		mode = "disable"
	default:
		mode = ssl // asyncpg's name for sslmode
	}
	switch {
	case accept == "strict" || class == "DefaultJavaSSLFactory":
		if !strings.HasPrefix(a.Params["sslmode"], "verify") {
			a.Params["sslmode"] = "verify-full"
		}
	case !slices.Contains([]string{"", "NonValidatingFactory", "LibPQFactory"}, class):
		return nil, errors.New("the Java class of sslfactory cannot run here; use sslmode and sslrootcert")
	}
	if mode = cmp.Or(a.Params["sslmode"], mode); mode == "no-verify" { // of node-postgres
		mode = "require"
	}
	if mode != "" {
		a.Params["sslmode"] = mode
	}
	return findings, nil
}

// PostgresUnverified warns of an authority's file that an sslmode does not use. modes are those
// with which the connector checks no certificate.
func PostgresUnverified(a *connectors.Address, mode string, modes ...string) []connectors.Finding {
	if ca := a.Params["sslrootcert"]; ca == "" || ca == "system" || !slices.Contains(modes, mode) {
		return nil
	}
	return []connectors.Finding{unverified("sslrootcert", "sslmode=verify-full")}
}

// SQLURL returns the URL of a SQL database. A socket becomes libpq's parameter host, because Go's
// URLs cannot have it as their host.
func SQLURL(a connectors.Address) string {
	if strings.HasPrefix(a.Host, "/") {
		a.Host, a.Params = "localhost", With(map[string]string{"host": a.Host}, a.Params)
	}
	return a.URL()
}
