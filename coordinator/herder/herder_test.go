package herder

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// A config that lacks its class is quoted in the answer; logins in it are not.
func TestNoClassShowsNoSecrets(t *testing.T) {
	t.Parallel()
	_, err := plugin(map[string]string{
		"name": "x", "topics": "a", "value.converter.basic.auth.user.info": "u:geheim", "headers": "X-Api-Key:geheim", "bearer.token": "geheim",
		"consumer.override.sasl.jaas.config": `PlainLoginModule required username="u" password="geheim";`,
	})
	if err == nil || strings.Contains(err.Error(), "geheim") || !strings.Contains(err.Error(), "name=x, topics=a") {
		t.Error(err)
	}
}

// What is wrong with a schema registry's address is said without the login that is in it.
func TestWrongRegistryShowsNoLogin(t *testing.T) {
	t.Parallel()
	p := &connectors.Plugin{Class: "x", Kind: connectors.KindSink, Spec: configdef.New()}
	const key = "value.converter.schema.registry.url"
	q := pluginRequest{Config: map[string]string{
		"name": "x", "connector.class": "x", "topics": "a", "value.converter": "avro", key: "http://u:gehe/im@registry:8081",
	}}
	problems, _ := q.inspect(t.Context(), p)
	for _, x := range problems {
		if strings.Contains(x.Message+x.Value, "im@") || x.Key != key {
			t.Errorf("%+v", x)
		}
	}
}
