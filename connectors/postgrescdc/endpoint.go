package postgrescdc

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/endpoint"
	"github.com/millrace/millrace/internal/network/dbaccess"
)

func init() {
	e := endpoint.Postgres("postgres", []connectors.Param{
		{Names: "sslmode", Key: keySSLMode},
		{Names: "sslrootcert", Key: keySSLCA},
		{Names: "sslcert", Key: keySSLCert},
		{Names: "sslkey", Key: keySSLKey},
		{Names: "channel_binding", Key: keyChannelBinding},
		{Names: "connect_timeout tcp_user_timeout", Ignored: endpoint.OwnTimeouts},
		{Names: "application_name", Ignored: "Millrace has its own name"},
		{Names: "client_encoding TimeZone", Ignored: endpoint.OwnSession},
		{Names: "options statement_timeout replication", Ignored: "Millrace chooses the session's settings"},
		{Names: "schema currentSchema search_path", Ignored: "the source has all schemas, unless tables selects some"},
		{Names: "target_session_attrs", Ignored: "Millrace checks by itself that the server is a primary"},
		{Names: "sslnegotiation sslsni", Ignored: "Millrace always negotiates TLS, and sends the host's name"},
	}...)
	e.Normalize, e.RecordKeys = normalizeURL, endpoint.SQLSourceRecordKeys
	e.UserKey, e.URLKeys = keyUser, []string{cdc.KeyHost, keyPort, keyUser, keyPassword, keyDatabase}
	e.Managed = endpoint.SourceManaged("table", cdc.KeyHost, keyPort, keyDatabase)
	e.Source = &connectors.SourceEndpoint{
		PadsChar: true, WholeQuotients: true, OldRowsAdvice: oldRowsAdvice,
		Config: pipelineConfig, HomeSchema: "public", ObjectKeys: []string{keySlot, cdc.KeyHost, keyPort, keyDatabase},
	}
	e.TunnelKey = dbaccess.TunnelKey
	connectors.RegisterEndpoint(e)
}

func normalizeURL(a *connectors.Address, config map[string]string) ([]connectors.Finding, error) {
	findings, err := endpoint.NormalizePostgres(a)
	if err = cmp.Or(err, endpoint.HostParams(a)); err != nil {
		return nil, err
	}
	if database, found := endpoint.Take(a, "dbname"); found {
		a.Path = database
	}
	if a.Params["sslrootcert"] == "system" { // as in libpq
		delete(a.Params, "sslrootcert")
		a.Params["sslmode"] = "verify-full"
	}
	if _, found := endpoint.Take(a, "ssl"); found {
		a.Params["sslmode"] = cmp.Or(a.Params["sslmode"], "require")
	}
	if seconds, err := strconv.ParseUint(a.Params["connect_timeout"], 10, 16); err == nil && seconds > 0 {
		delete(a.Params, "connect_timeout")
		a.Params[keyConnectTimeout] = cmp.Or(a.Params[keyConnectTimeout], strconv.FormatUint(seconds*1000, 10))
	}
	mode := cmp.Or(config[keySSLMode], a.Params["sslmode"], "prefer")
	unverified := endpoint.PostgresUnverified(a, mode, "disable", "allow", "prefer", "require")
	return slices.Concat(findings, unverified, endpoint.FirstHost(a)), nil
}

func pipelineConfig(r connectors.SourceRequest) map[string]string {
	return endpoint.With(endpoint.SQLSourceKeys(r), map[string]string{
		keyDatabase: r.Path, keySlot: r.ObjectName, keyViaRoot: "true", keyGuard: "true",
	})
}

// url returns the database's URL for other clients, without the login.
func (s *settings) url() string {
	a := connectors.Address{
		Scheme: connectors.Scheme{Name: "postgres"}, Host: s.host, Port: strconv.Itoa(s.port), Path: s.db,
	}
	if s.channelBinding == "require" {
		a.Params = map[string]string{"channel_binding": "require", "require_auth": "scram-sha-256"}
	}
	return endpoint.SQLURL(a)
}
