package convert

import (
	"crypto/tls"
	"crypto/x509"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/pki"
)

// The registry requires a client certificate. Java's keytool writes the stores.
func TestRegistryWithTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	read := func(file string) string {
		b, err := os.ReadFile(file)
		must(err)
		return string(b)
	}
	ca, err := pki.New(dir, "ca")
	must(err)
	cert, key, err := ca.Issue(dir, "both", "127.0.0.1")
	must(err)
	pair, err := tls.LoadX509KeyPair(cert, key)
	must(err)
	p12, err := pkcs12.Modern.Encode(pair.PrivateKey, pair.Leaf, nil, "secret")
	must(err)
	must(os.WriteFile(filepath.Join(dir, "own.p12"), p12, 0o600))
	must(os.WriteFile(filepath.Join(dir, "own.pem"), []byte(read(key)+read(cert)), 0o600))
	for _, args := range []string{
		"-importkeystore -srckeystore own.p12 -srcstorepass secret -destkeystore both.jks -deststoretype JKS",
		"-importcert -file " + ca.File + " -keystore both.jks",
		"-importcert -file " + ca.File + " -keystore trust.p12 -storetype PKCS12",
	} {
		cmd := exec.Command(testkit.Program(t, "keytool"), strings.Fields(args+" -storepass secret -noprompt")...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	plain, err := url.Parse(testkit.Registry(t, "", "").URL)
	must(err)
	server := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(plain))
	server.TLS = &tls.Config{
		Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
	}
	server.TLS.ClientCAs.AppendCertsFromPEM([]byte(read(ca.File)))
	server.StartTLS()
	defer server.Close()

	at := func(key, name string) string { return key + "=" + filepath.Join(dir, name) }
	oneLine := func(key, file string) string { return key + "=" + strings.ReplaceAll(read(file), "\n", " ") }
	trust, own, anyHost := trustLocation+"="+ca.File, at(ownLocation, "own.pem"), identification+"="
	otherHost := registryURL + "=" + strings.Replace(server.URL, "127.0.0.1", "localhost", 1)
	passwords := []string{trustPassword + "=secret", ownPassword + "=secret"}
	for name, c := range map[string]struct {
		options []string
		err     string
	}{
		"PEM files":  {[]string{trust, own}, ""},
		"PEM text":   {[]string{oneLine(trustCertificates, ca.File), oneLine(ownChain, cert), oneLine(ownKey, key)}, ""},
		"JKS":        {append([]string{at(trustLocation, "both.jks"), at(ownLocation, "both.jks")}, passwords...), ""},
		"PKCS #12":   {append([]string{at(trustLocation, "trust.p12"), at(ownLocation, "own.p12")}, passwords...), ""},
		"any host":   {[]string{trust, own, otherHost, anyHost}, ""},
		"other host": {[]string{trust, own, otherHost}, "localhost"},
		"untrusted":  {nil, "set schema.registry.ssl.truststore.location"},

		"any host, untrusted": {[]string{own, anyHost}, "unknown authority"},
		"no own certificate":  {[]string{trust}, "does not answer"},
		"no password":         {[]string{at(trustLocation, "both.jks")}, "password is wrong or missing"},
		"no file":             {[]string{at(trustLocation, "none")}, "cannot read the trust store"},
	} {
		e, _ := registryPair(t, Avro, server.URL, c.options...)
		_, _, err := e.Value(nil, "users", user())
		expected := connectors.IsRetriable(err) && strings.Contains(err.Error(), c.err)
		if c.err == "" && err != nil || c.err != "" && !expected {
			t.Errorf("%s: %v, want %q", name, err, c.err)
		}
	}
	options := map[string]string{registryURL: plain.String(), trustLocation: ca.File}
	p := Check(Config{Value: Avro, ValueOptions: options})
	if len(p) != 1 || !strings.Contains(p[0].Message, "no effect") {
		t.Errorf("a trust store for http: %v", p)
	}
}
