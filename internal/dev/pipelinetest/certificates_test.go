package pipelinetest

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/pki"
)

// The plan names the setting that makes a target's certificate trusted, and that setting works.
func TestPlanExplainsCertificatesOfTargets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca, err := pki.New(dir, "private")
	check(t, err)
	cert, key, err := ca.Issue(dir, "server", "127.0.0.1")
	check(t, err)
	pair, err := tls.LoadX509KeyPair(cert, key)
	check(t, err)
	// These protocols begin with the handshake, so any server with TLS shows their errors.
	listener := httptest.NewUnstartedServer(http.NotFoundHandler())
	listener.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	listener.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	listener.StartTLS()
	t.Cleanup(listener.Close)
	addr := listener.Listener.Addr().String()

	postgres := testkit.PostgresInstance(t, "ssl = on", "ssl_cert_file = '"+cert+"'", "ssl_key_file = '"+key+"'")
	_, postgresName := postgres.Database(t)
	mariadb := testkit.Instance(t, "mariadb", "ssl_ca="+ca.File, "ssl_cert="+cert, "ssl_key="+key)
	_, mariadbName := testkit.Database(t, mariadb)
	source, n := postgresDatabase(t, "REPLICATION"), startNode(t)
	execute(t, source.db, "CREATE TABLE t (id int PRIMARY KEY)")
	plan := func(url string) string {
		cmd := n.pipeline("plan", "-f", "-")
		cmd.Stdin = strings.NewReader(
			fmt.Sprintf("pipeline: p\nsources: [{url: %q}]\ntargets: [{url: %q}]\n", source.url(), url))
		out, _ := cmd.CombinedOutput() // the output has the error
		checkWording(t, string(out))
		return string(out)
	}

	for url, parameter := range map[string]string{
		"postgres://cdc:cdc@" + postgres.Addr + "/" + postgresName + "?sslmode=verify-full&": "sslrootcert",
		"mysql://cdc:cdc@" + mariadb.Addr + "/" + mariadbName + "?ssl-mode=verify_identity&": "ssl-ca",
		"mongodb://" + addr + "/shop?tls=true&":                                              "tlsCAFile",
		"clickhouse+https://" + addr + "/shop?":                                              "sslrootcert",
		"elasticsearch+https://" + addr + "?":                                                "ca_certs",
		"rediss://" + addr + "/0?stream=shop&":                                               "sslrootcert",
		"amqps://u:p@" + addr + "/?exchange=shop&":                                           "sslrootcert",
		"mqtts://" + addr + "/shop?":                                                         "sslrootcert",
	} {
		out := plan(url[:len(url)-1])
		if !strings.Contains(out, "is not trusted") || !strings.Contains(out, parameter) {
			t.Errorf("%s: want advice about %s:\n%s", url, parameter, out)
		}
		trusting := url + parameter + "=" + ca.File
		if out := plan(trusting); strings.Contains(out, "certificate") {
			t.Errorf("%s: the advice does not work:\n%s", trusting, out)
		}
		otherHost := strings.Replace(trusting, "127.0.0.1", "localhost", 1)
		if out := plan(otherHost); !strings.Contains(out, "is for another host") {
			t.Errorf("%s: want an error about the host:\n%s", otherHost, out)
		}
	}
}
