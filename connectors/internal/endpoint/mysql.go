package endpoint

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// MySQL returns the common part of the endpoints for MySQL and MariaDB. tls begins the keys for
// TLS.
func MySQL(class, tls string) connectors.Endpoint {
	aliases := map[string]string{"mysql2": "mysql", "trilogy": "mysql"}
	for driver := range strings.FieldsSeq("pymysql mysqldb mysqlconnector mariadbconnector aiomysql asyncmy cymysql " +
		"aurora replication sequential failover loadbalance") {
		aliases["mysql+"+driver], aliases["mariadb+"+driver] = "mysql", "mariadb"
	}
	var switches []string
	for _, s := range mysqlSwitches {
		switches = append(switches, s.names)
	}
	return connectors.Endpoint{
		Class: class, System: "mysql", Aliases: aliases, ManyHosts: true,
		Normalize: func(a *connectors.Address, config map[string]string) ([]connectors.Finding, error) {
			return normalizeMySQL(a, config[tls+"mode"])
		},
		Schemes: []connectors.Scheme{{Name: "mysql", Port: "3306", Label: "MySQL, MariaDB"}, {Name: "mariadb", Port: "3306"}},
		Example: "mysql://user:password@host:3306/database", Help: "For TLS, add ?ssl-mode=verify_identity&ssl-ca=FILE.",
		Params: []connectors.Param{
			{Names: "ssl-mode", Key: tls + "mode"},
			{Names: "ssl-ca", Key: tls + "ca"},
			{Names: "ssl-cert", Key: tls + "cert"},
			{Names: "ssl-key", Key: tls + "key"},
			{Names: strings.Join(switches, " "), Keep: true}, // normalizeMySQL takes them
			{
				Names: "charset encoding collation characterEncoding characterSetResults connectionCollation useUnicode " +
					"use_unicode default-character-set serverTimezone connectionTimeZone timezone time_zone loc",
				Ignored: OwnSession,
			},
			{
				Names: "connect_timeout connect-timeout connectTimeout timeout socketTimeout socket_timeout readTimeout " +
					"writeTimeout read_timeout write_timeout autoReconnect maxReconnects failOverReadOnly tcpKeepAlive",
				Ignored: OwnTimeouts,
			},
			{
				Names: "allowPublicKeyRetrieval get-server-public-key zeroDateTimeBehavior rewriteBatchedStatements " +
					"useLegacyDatetimeCode useJDBCCompliantTimezoneShift tinyInt1isBit allowMultiQueries multiStatements " +
					"multipleStatements parseTime interpolateParams cachePrepStmts useServerPrepStmts useCursorFetch " +
					"serverVersion autocommit compress useCompression trustServerCertificate allowNativePasswords",
				Ignored: OtherDriver,
			},
			{Names: "socket unix_socket socketPath localSocket", Ignored: "Millrace reaches the URL's host by TCP"},
			poolParams,
		},
	}
}

// rank returns the strength of an ssl-mode, or -1 for any other text.
func rank(mode string) int {
	modes := []string{"disabled", "preferred", "required", "verify_ca", "verify_identity"}
	return slices.Index(modes, strings.ToLower(mode))
}

// mysqlSwitches gives the ssl-mode for each value of the other clients' parameters. "" leaves the
// mode open.
var mysqlSwitches = []struct {
	names string
	modes map[string]string
}{
	{"ssl-mode ssl_mode sslmode", map[string]string{
		"disable": "disabled", "false": "disabled", "none": "disabled", "prefer": "preferred", "require": "required",
		"trust": "required", "true": "required", "verify-ca": "verify_ca", "verifyca": "verify_ca",
		"verify-full": "verify_identity", "verifyfull": "verify_identity", "verify-identity": "verify_identity",
	}},
	{"useSSL", map[string]string{"true": "required", "false": "disabled"}},
	{"requireSSL", map[string]string{"true": "required", "false": ""}},
	{"ssl_disabled", map[string]string{"true": "disabled", "false": ""}},
	{"verifyServerCertificate ssl_verify_cert", map[string]string{"true": "verify_ca", "false": ""}},
	{
		"ssl_verify_identity ssl_check_hostname ssl-verify-server-cert",
		map[string]string{"true": "verify_identity", "false": ""},
	},
	{"sslaccept", map[string]string{"strict": "verify_identity", "accept_invalid_certs": "required"}},
	{"ssl tls", map[string]string{
		"true": "verify_identity", "false": "disabled", "skip-verify": "required", "preferred": "preferred",
		`{"rejectunauthorized":true}`: "verify_identity", `{"rejectunauthorized":false}`: "required",
	}},
}

func normalizeMySQL(a *connectors.Address, configuredMode string) ([]connectors.Finding, error) {
	findings := FirstHost(a)
	Rename(a, "ssl-ca", "ssl_ca sslca serverSslCert sslrootcert")
	Rename(a, "ssl-key", "ssl_key sslkey")
	if a.Params["ssl-key"] == "" {
		Rename(a, "ssl-ca", "sslcert") // Prisma's name for the authority
	}
	Rename(a, "ssl-cert", "ssl_cert sslcert")
	mode, err := mysqlMode(a)
	if mode != "" {
		a.Params["ssl-mode"] = mode
	}
	if n := rank(cmp.Or(configuredMode, mode, "preferred")); a.Params["ssl-ca"] != "" && n >= 0 && n < rank("verify_ca") {
		findings = append(findings, unverified("ssl-ca", "ssl-mode=verify_identity"))
	}
	return findings, err
}

func unverified(param, mode string) connectors.Finding {
	return Warning("The URL has "+param+", but does not make Millrace check the server's certificate.",
		"Set "+mode+" in the URL.")
}

// mysqlMode removes the parameters that choose a TLS mode, and returns the strongest mode among
// them.
func mysqlMode(a *connectors.Address) (strongest string, err error) {
	if strings.EqualFold(a.Params["useSSL"], "false") {
		Take(a, "verifyServerCertificate") // Connector/J ignores it then
	}
	for i, s := range mysqlSwitches {
		for name := range strings.FieldsSeq(s.names) {
			value, found := Take(a, name)
			if !found {
				continue
			}
			word := strings.ToLower(value)
			mode, known := s.modes[cmp.Or(map[string]string{"": "true", "1": "true", "0": "false"}[word], word)]
			switch {
			case i == 0 && !known:
				mode = value // a mode, a reference, or a mistake that the key's check reports
			case !known:
				return "", errors.New("the parameter " + name + " has an unknown value; use ssl-mode instead")
			}
			if strongest == "" || rank(strongest) >= 0 && mode != "" && (rank(mode) < 0 || rank(mode) > rank(strongest)) {
				strongest = mode
			}
		}
	}
	return strongest, nil
}
