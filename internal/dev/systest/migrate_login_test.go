package systest

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// A connector is moved from a Kafka Connect that asks for a login, behind a proxy that speaks TLS and asks for a certificate, and back. The password
// comes from the environment or a file, and is shown nowhere.
func TestMigrateLogin(t *testing.T) {
	t.Parallel()
	const password = "s3cret-there"
	testkit.NeedConnect(t) // or skip
	plain := testkit.ConnectWithLogin(t, "mover", password)
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	there := api.NewClient(plain)
	there.User, there.Password = "mover", password
	broker, dir := testkit.Kafka(t), t.TempDir()
	topic, name := testkit.UniqueName("numbers"), testkit.UniqueName("sink")
	produceNumbers(ctx, t, broker, topic, 0, 3)
	create(ctx, t, fleet.Cluster{Client: there}, name, map[string]string{
		"connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector", "topics": topic, "file": dir + "/connect.txt",
		"key.converter": "org.apache.kafka.connect.storage.StringConverter", "value.converter": "org.apache.kafka.connect.storage.StringConverter",
	})
	testkit.Eventually(t, 40*time.Second, "it has read there", func() error {
		_, err := os.Stat(dir + "/connect.txt")
		return err
	})
	ca := authority(t, dir, "ca")
	secure, client := httpsBefore(t, plain, ca.File, issue(t, ca, dir, "proxy").Cert, filepath.Join(dir, "proxy.key")), issue(t, ca, dir, "client")
	_, c := nodes(t, 1, "--brokers", broker, "--offsets-topic", testkit.UniqueName("offsets"))
	file := filepath.Join(dir, "login.properties")
	if err := os.WriteFile(file, []byte("password="+password+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(env string, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, bin, append([]string{"--url", c.URL, "migrate", "kafka-connect"}, args...)...)
		cmd.Env = append(os.Environ(), env)
		out, err := cmd.CombinedOutput()
		if strings.Contains(string(out), password) {
			t.Errorf("%v shows the password:\n%s", args, out)
		}
		return string(out), err
	}
	files := []string{"--connect-cacert", client.CA, "--connect-cert", client.Cert, "--connect-key", client.Key}
	inEnv, byFile := "MILLRACE_CONNECT_USER=mover:"+password, "mover:${file:"+file+":password}"
	for _, x := range []struct {
		env  string
		args []string
		want string
	}{
		{"X=", []string{plain}, "requires a login: use --connect-user NAME:PASSWORD (MILLRACE_CONNECT_USER) or --connect-token (MILLRACE_CONNECT_TOKEN)"},
		{"X=", []string{plain, "--connect-user", "mover:wrong"}, "requires a login"},
		{"X=", []string{plain, "--user", "mover:" + "wrong"}, "requires a login"},
		{"X=", []string{plain, "--connect-user", "mover:${file:" + file + ":nothing}"}, "for configuration --connect-user: " + file + ` has no key "nothing"`},
		{inEnv, []string{secure}, "certificate signed by unknown authority"},
		{inEnv, append([]string{secure}, files[:2]...), "certificate required"},
		{"X=", append([]string{secure}, files...), "requires a login"},
	} {
		if out, err := run(x.env, x.args...); err == nil || !strings.Contains(out, x.want) {
			t.Errorf("%s %v: %v\n%s\nwant …%s…", x.env, x.args, err, out, x.want)
		}
	}
	change := []string{"--set", "file=" + dir + "/here"}
	for what, one := range map[string]func() (string, error){
		"by environment": func() (string, error) {
			return run(inEnv, append(append([]string{secure, name}, files...), change...)...)
		},
		"by file": func() (string, error) {
			return run("X=", append([]string{plain, name, "--connect-user", byFile}, change...)...)
		},
		"as part of the URL": func() (string, error) {
			return run("X=", append([]string{strings.Replace(plain, "//", "//mover:"+password+"@", 1), name}, change...)...)
		},
	} {
		if out, err := one(); err != nil || !strings.Contains(out, name) {
			t.Errorf("%s: %v\n%s", what, err, out)
		}
	}
	if out, err := run(inEnv, append(append([]string{secure, name, "--apply"}, files...), change...)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if s, err := there.Status(ctx, name); err != nil || s.Connector.State != "STOPPED" {
		t.Errorf("at Kafka Connect: %+v, %v", s, err)
	}
	if s, err := c.Status(ctx, name); err != nil || s.Connector.State != "RUNNING" {
		t.Errorf("here: %+v, %v", s, err)
	}
	if out, err := run(inEnv, append([]string{secure, name, "--back"}, files...)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if s, err := there.Status(ctx, name); err != nil || s.Connector.State == "STOPPED" {
		t.Errorf("at Kafka Connect again: %+v, %v", s, err)
	}
}

// httpsBefore is a proxy with TLS before a server without. It asks for a client's certificate.
func httpsBefore(t *testing.T, server, ca, cert, key string) string {
	t.Helper()
	to, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(ca)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(b)
	s := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(to))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.URL
}
