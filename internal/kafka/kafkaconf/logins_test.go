package kafkaconf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/host/atomicfile"
	"github.com/millrace/millrace/internal/kafka"
)

// credentialLife is the lifetime of tickets and tokens. The broker demands a new login every 3 seconds.
const credentialLife = 12 * time.Second

// Transactions continue on the real Kafka while Kerberos tickets and tokens in a file expire.
func TestLoginsExpireUnderLoad(t *testing.T) {
	dir := t.TempDir()
	keytab, tokenFile := startKDC(t, dir), filepath.Join(dir, "token")
	broker := startBroker(t, keytab)
	renewToken := func() error {
		encode, now := base64.RawURLEncoding.EncodeToString, time.Now()
		claims := fmt.Appendf(nil, `{"sub":"mill","iat":%d,"exp":%d}`, now.Unix(), now.Add(credentialLife).Unix())
		return atomicfile.Write(tokenFile, []byte(encode([]byte(`{"alg":"none"}`))+"."+encode(claims)+".\n"))
	}
	for mechanism, jaas := range map[string]string{
		"GSSAPI":      fmt.Sprintf(`x.Krb5LoginModule required useKeyTab=true keyTab=%q principal="mill@TEST";`, keytab),
		"OAUTHBEARER": "x.OAuthBearerLoginModule required;",
	} {
		t.Run(mechanism, func(t *testing.T) {
			k := kafka.Config{Brokers: []string{broker}}
			var err error
			k.Login, err = JAASLogin(k, mechanism, jaas, "file://"+tokenFile)
			must(t, errors.Join(err, renewToken()))
			writeAndRead(t, k, mechanism, renewToken)
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeAndRead(t *testing.T, k kafka.Config, topic string, renew func() error) {
	ctx := t.Context()
	admin, err := kafka.NewAdmin(ctx, k)
	must(t, err)
	defer admin.Close()
	must(t, errors.Join(admin.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 1}), renew()))
	producer, err := kafka.NewProducer(ctx, k, topic, kafka.ProducerOptions{})
	must(t, err)
	defer producer.Close()
	sent, read, pace := 0, 0, time.Tick(50*time.Millisecond)
	for end := time.Now().Add(credentialLife * 3 / 2); (<-pace).Before(end); {
		must(t, renew())
		for range 3 {
			must(t, producer.Send(ctx, []kafka.Message{{Topic: topic, Value: fmt.Append(nil, sent)}}))
			sent++
		}
		must(t, producer.Commit(ctx))
	}
	must(t, kafka.ReadToEnd(ctx, k, admin, topic, nil, func(m kafka.Fetched) error {
		if read++; string(m.Value) != strconv.Itoa(read-1) {
			return fmt.Errorf("record %d is %s", read-1, m.Value)
		}
		return nil
	}))
	if read != sent {
		t.Errorf("read %d of %d records", read, sent)
	}
}

// startKDC starts MIT Kerberos on loopback. It returns a keytab for the user mill and the broker.
func startKDC(t *testing.T, dir string) (keytab string) {
	sbin, addr := testkit.Package(t, "krb5")+"/sbin/", testkit.FreePort(t)
	conf, keytab := filepath.Join(dir, "krb5.conf"), filepath.Join(dir, "keytab")
	must(t, os.WriteFile(conf, fmt.Appendf(nil, `[libdefaults]
default_realm = TEST
dns_lookup_kdc = false
udp_preference_limit = 1
[realms]
TEST = {
  kdc = %s
  kdc_listen = %[1]s
  kdc_tcp_listen = %[1]s
  database_name = %s/db
  key_stash_file = %[2]s/stash
  max_life = %v
}
`, addr, dir, credentialLife), 0o600))
	t.Setenv("KRB5_CONFIG", conf)
	t.Setenv("KRB5_KDC_PROFILE", conf)
	t.Setenv("SERVERS_JAVA_OPTIONS", os.Getenv("SERVERS_JAVA_OPTIONS")+" -Djava.security.krb5.conf="+conf)
	for _, args := range [][]string{
		{"kdb5_util", "create", "-s", "-P", "test"},
		{"kadmin.local", "addprinc", "-randkey", "mill"},
		{"kadmin.local", "addprinc", "-randkey", "kafka/127.0.0.1"},
		{"kadmin.local", "ktadd", "-k", keytab, "mill", "kafka/127.0.0.1"},
	} {
		if out, err := exec.Command(sbin+args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	testkit.Background(t, exec.CommandContext(t.Context(), sbin+"krb5kdc", "-n"))
	testkit.AwaitPort(t, addr)
	return keytab
}

func startBroker(t *testing.T, keytab string) (addr string) {
	testkit.KafkaInstance(t, func(port int) []string {
		addr = fmt.Sprint("127.0.0.1:", port+2)
		listeners := fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,USERS://%s", port, addr)
		return []string{
			fmt.Sprintf("listeners=%s,CONTROLLER://127.0.0.1:%d", listeners, port+1), "advertised.listeners=" + listeners,
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
			"sasl.enabled.mechanisms=GSSAPI,OAUTHBEARER", "sasl.kerberos.service.name=kafka", "connections.max.reauth.ms=3000",
			"listener.name.users.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required " +
				fmt.Sprintf(`useKeyTab=true storeKey=true isInitiator=false keyTab=%q principal="kafka/127.0.0.1@TEST";`, keytab),
			"listener.name.users.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer." +
				`OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";`,
		}
	})
	return addr
}

func TestLoginsWithoutPassword(t *testing.T) {
	for _, c := range []struct{ settings, mechanism, problem string }{
		{"sasl-mechanism=AWS_MSK_IAM", "OAUTHBEARER", ""},
		{"sasl-mechanism=AWS_MSK_IAM security-protocol=SASL_PLAINTEXT", "", "SASL_SSL"},
		{"sasl-mechanism=GSSAPI sasl-username=a@B sasl-kerberos-keytab=/k", "GSSAPI", ""},
		{"sasl-mechanism=GSSAPI sasl-username=a sasl-kerberos-keytab=/k", "", "NAME@REALM"},
		{"sasl-mechanism=OAUTHBEARER sasl-oauthbearer-token-endpoint-url=file:///t", "OAUTHBEARER", ""},
	} {
		given := map[string]string{config.KafkaProtocol: "SASL_SSL"}
		for key, value := range config.Pairs(strings.Fields(c.settings)) {
			given["kafka-"+key] = value
		}
		v, problems := config.KafkaClient().Parse(given)
		if (len(problems) == 0) != (c.problem == "") || !strings.Contains(fmt.Sprint(problems), c.problem) {
			t.Errorf("%s: %v", c.settings, problems)
		}
		// Clients skip SASL if a login has no user.
		if l := Login(kafka.Config{}, config.NodeLogin(v)); c.problem == "" && (l.Mechanism != c.mechanism || l.User == "") {
			t.Errorf("%s: %+v", c.settings, l)
		}
	}
}
