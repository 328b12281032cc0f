package kafka_test

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/IBM/sarama"

	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/pki"
	"github.com/millrace/millrace/internal/kafka"
)

// A real broker that asks for TLS and a login: each mechanism carries a transaction there and back, and what is wrong is said.
func TestSecuredBroker(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca, err := pki.New(dir, "ca")
	if err != nil {
		t.Fatal(err)
	}
	other, err := pki.New(dir, "other")
	if err != nil {
		t.Fatal(err)
	}
	secured := broker(t, ca, dir)
	tls := func(a *pki.Authority) *tlsfile.Source {
		s, err := tlsfile.Load(tlsfile.Files{CA: a.File}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	endpoint, asked := tokenEndpoint(t)
	config := func(a *pki.Authority, mechanism, password string) kafka.Config {
		login := kafka.NewLogin(mechanism, "mill", password, kafka.OAuth{Endpoint: endpoint, Scope: "kafka", Extensions: map[string]string{"logicalCluster": "a"}})
		return kafka.Config{Brokers: []string{secured}, Dial: tls(a).DialContext, Login: login}
	}
	for _, m := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"} {
		t.Run(m, func(t *testing.T) {
			c := config(ca, m, "right")
			name, a := topic(t, c, 2)
			p, err := kafka.NewProducer(t.Context(), c, "tx-"+name, kafka.ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			if err := p.Send(t.Context(), messages(name, 0, 100)); err != nil {
				t.Fatal(err)
			}
			if err := p.Commit(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := readAll(t, c, a, name); len(got) != 100 {
				t.Errorf("read %d of 100 messages", len(got))
			}
			if n := asked.Load(); m == "OAUTHBEARER" && n != 1 {
				t.Errorf("%d tokens were asked for: the clients of a login share one", n)
			}
			_, err = kafka.NewAdmin(t.Context(), config(ca, m, "wrong"))
			wants(t, err, map[bool]string{true: "refuses the login: 401 Unauthorized invalid_client", false: "uthentication"}[m == "OAUTHBEARER"])
		})
	}
	_, err = kafka.NewAdmin(t.Context(), config(other, "PLAIN", "right"))
	wants(t, err, "certificate signed by unknown authority")
}

// tokenEndpoint gives the client mill tokens that a broker takes which checks no signatures, and counts them.
func tokenEndpoint(t *testing.T) (url string, given *atomic.Int32) {
	t.Helper()
	given = &atomic.Int32{}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if id, secret, _ := r.BasicAuth(); id != "mill" || secret != "right" || r.FormValue("scope") != "kafka" {
			w.WriteHeader(http.StatusUnauthorized)
			_, _ = w.Write([]byte(`{"error":"invalid_client"}`))
			return
		}
		given.Add(1)
		now := time.Now().Unix()
		part := func(format string, args ...any) string {
			return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, format, args...))
		}
		fmt.Fprintf(w, `{"access_token":"%s.%s.","token_type":"bearer","expires_in":600}`, part(`{"alg":"none"}`), part(`{"sub":"mill","iat":%d,"exp":%d}`, now, now+600))
	}))
	t.Cleanup(srv.Close)
	return srv.URL, given
}

func wants(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// broker starts Kafka with a SASL_SSL listener, whose address it returns, and the user mill with the password right.
func broker(t *testing.T, ca *pki.Authority, dir string) string {
	t.Helper()
	cert, key, err := ca.Issue(dir, "broker", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	var store []byte // Kafka wants both in one file
	for _, f := range []string{key, cert} {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		store = append(store, b...)
	}
	keystore := filepath.Join(dir, "keystore.pem")
	if err := os.WriteFile(keystore, store, 0o600); err != nil {
		t.Fatal(err)
	}
	const jaas = "listener.name.sasl_ssl.%s.sasl.jaas.config=org.apache.kafka.common.security.%s.%sLoginModule required%s;"
	port := testkit.KafkaInstance(t, func(port int) []string {
		listeners := fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,SASL_SSL://127.0.0.1:%d", port, port+2)
		return []string{
			fmt.Sprintf("listeners=%s,CONTROLLER://127.0.0.1:%d", listeners, port+1), "advertised.listeners=" + listeners,
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL",
			"ssl.keystore.type=PEM", "ssl.keystore.location=" + keystore, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
			fmt.Sprintf(jaas, "plain", "plain", "Plain", ` user_mill="right"`),
			fmt.Sprintf(jaas, "scram-sha-256", "scram", "Scram", ""), fmt.Sprintf(jaas, "scram-sha-512", "scram", "Scram", ""),
			fmt.Sprintf(jaas, "oauthbearer", "oauthbearer", "OAuthBearer", ` unsecuredLoginStringClaim_sub="broker"`),
		}
	})
	sc := sarama.NewConfig()
	sc.Version = sarama.V2_8_0_0
	admin, err := sarama.NewClusterAdmin([]string{fmt.Sprintf("127.0.0.1:%d", port)}, sc)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	for _, m := range []sarama.ScramMechanismType{sarama.SCRAM_MECHANISM_SHA_256, sarama.SCRAM_MECHANISM_SHA_512} {
		results, err := admin.UpsertUserScramCredentials([]sarama.AlterUserScramCredentialsUpsert{
			{Name: "mill", Mechanism: m, Iterations: 4096, Salt: []byte("salt"), Password: []byte("right")},
		})
		if err != nil || len(results) != 1 || results[0].ErrorCode != sarama.ErrNoError {
			t.Fatalf("%v, %v", results, err)
		}
	}
	return fmt.Sprintf("127.0.0.1:%d", port+2)
}
