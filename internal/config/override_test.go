package config

import (
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestClientLogin(t *testing.T) {
	t.Parallel()
	const plain = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	for _, x := range []struct{ text, user, password, problem string }{
		{plain + `username="me" password="a \"b\" \\ c";`, "me", `a "b" \ c`, ""},
		{"org.apache.kafka.common.security.scram.ScramLoginModule required\n  username=me\n  password=x ;", "me", "x", ""},
		{plain + `username='me' password='a "b" \'c\'';`, "me", `a "b" 'c'`, ""},
		{plain + `username=me password=it's;`, "me", "it's", ""},
		{"", "", "", ""},
		{plain + `username="me";`, "", "", "the value needs username and password"},
		{`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true;`, "", "", "needs a keytab"},
		{`x.IAMLoginModule required awsRoleArn="a";`, "", "", "takes no options"},
		{`x.LdapLoginModule required;`, "", "", "ScramLoginModule"},
	} {
		spec := Connector(connectors.KindSource)
		v, problems := spec.Parse(map[string]string{Name: "x", ConnectorClass: "x", "producer.override.sasl.jaas.config": x.text, "producer.override.sasl.mechanism": "SCRAM-SHA-512"})
		if x.problem != "" {
			if len(problems) != 1 || !strings.Contains(problems[0].Message, x.problem) || strings.Contains(problems[0].Message, `"me"`) {
				t.Errorf("%s: %+v, want …%s… without the login", x.text, problems, x.problem)
			}
			continue
		}
		if l := ClientLogin(v, connectors.KindSource); l.Mechanism != "SCRAM-SHA-512" || l.User != x.user || l.Password != x.password || len(problems) > 0 {
			t.Errorf("%s: %+v %v", x.text, l, problems)
		}
	}
}

// A login by token is read as Java's clients have it; without the address that gives tokens it is refused.
func TestClientTokens(t *testing.T) {
	t.Parallel()
	given := map[string]string{
		Name: "x", ConnectorClass: "x", Topics: "t", "consumer.override.sasl.mechanism": "OAUTHBEARER",
		"consumer.override.sasl.jaas.config": `org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId="me" clientSecret="x" scope="kafka" extension_logicalCluster="lkc-1";`,
	}
	spec := Connector(connectors.KindSink)
	if _, problems := spec.Parse(given); len(problems) != 1 || problems[0].Key != "consumer.override.sasl.oauthbearer.token.endpoint.url" {
		t.Errorf("without an endpoint: %+v", problems)
	}
	given["consumer.override.sasl.oauthbearer.token.endpoint.url"] = "https://login.example/token"
	v, problems := spec.Parse(given)
	want := Login{
		Mechanism: "OAUTHBEARER", User: "me", Password: "x", TokenURL: "https://login.example/token", Scope: "kafka",
		Extensions: map[string]string{"logicalCluster": "lkc-1"},
	}
	if got := ClientLogin(v, connectors.KindSink); len(problems) > 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %+v", got, problems)
	}
}

// Settings of Java's clients that existing configs have are taken for every kind; one that no client knows is refused with the nearest.
func TestOverridesAreTaken(t *testing.T) {
	t.Parallel()
	for _, kind := range []connectors.Kind{connectors.KindSource, connectors.KindSink, connectors.KindTransform} {
		spec := Connector(kind)
		given := map[string]string{}
		for key := range strings.FieldsSeq(`producer.override.linger.ms producer.override.max.request.size producer.override.compression.type producer.override.client.id consumer.override.max.poll.records
			consumer.override.fetch.min.bytes consumer.override.sasl.jaas.config admin.override.request.timeout.ms admin.override.security.protocol`) {
			given[key] = "1"
		}
		if p := spec.Unknown(given); len(p) > 0 {
			t.Errorf("%s: %+v", kind, p)
		}
		if p := spec.Unknown(map[string]string{"producer.override.liner.ms": "5"}); len(p) != 1 || kind != connectors.KindSink && !strings.Contains(p[0].Message, `"producer.override.linger.ms"`) {
			t.Errorf("%s: %+v", kind, p)
		}
	}
}

func FuzzParseJAAS(f *testing.F) {
	f.Add(`x.Krb5LoginModule required keyTab="/k" principal='a@B';`)
	f.Fuzz(func(t *testing.T, text string) {
		if l, err := ParseJAAS(text); err == nil && text != "" && l.Mechanism == "" {
			t.Errorf("%q has no mechanism", text)
		}
	})
}
