package kafkaconf

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

func override(t *testing.T, node kafka.Config, pairs ...string) (kafka.Config, error) {
	t.Helper()
	given := map[string]string{config.Name: "x", config.ConnectorClass: "x"}
	for key, value := range config.Pairs(pairs) {
		given["producer.override."+key] = value
	}
	v, problems := config.Connector(connectors.KindSource).Parse(given)
	if err := configdef.AsError(problems); err != nil {
		return node, err
	}
	return ForConnector(node, v, connectors.KindSource)
}

func TestOverrides(t *testing.T) {
	node := kafka.Config{Login: kafka.Login{Mechanism: "SCRAM-SHA-512", User: "node"}}
	const login = `LoginModule required username="hr" password="x";`
	for want, pairs := range map[string][]string{
		"SCRAM-SHA-512": {"sasl.jaas.config=a.Scram" + login},
		"SCRAM-SHA-256": {"sasl.jaas.config=a.Scram" + login, "sasl.mechanism=SCRAM-SHA-256"},
		"PLAIN":         {"sasl.jaas.config=a.Plain" + login},
	} {
		if k, err := override(t, node, pairs...); err != nil || k.Login.Mechanism != want || k.Login.User != "hr" {
			t.Errorf("%v: %+v, %v", pairs, k.Login, err)
		}
	}
	k, err := override(t, node, "max.request.size=5000", "transaction.timeout.ms=2000")
	if err != nil || k.MaxRequestBytes != 5000 || k.TransactionTimeout != 2*time.Second || k.Login.User != "node" {
		t.Errorf("%+v, %v", k, err)
	}
	for _, refused := range []string{"security.protocol=SASL_SSL", "max.request.size=1MB"} {
		if _, err := override(t, node, refused); err == nil {
			t.Errorf("%s is accepted", refused)
		}
	}
}

func TestStateTopic(t *testing.T) {
	for pair, want := range map[string]bool{
		"join.table=t": true, "aggregate.table=t": true,
		"transform.state.enabled=true": true, "transform.state.enabled=false": false,
	} {
		key, value, _ := strings.Cut(pair, "=")
		needs := ClusterNeeds("", "5f0c", "")
		needs.Add("c", connectors.KindTransform, map[string]string{key: value})
		for _, rest := range []string{"chosen= choices='--partitions 1 --config cleanup.policy=compact", "--resource"} {
			if script := needs.Script("User:a"); strings.Contains(script, "connect-c-state "+rest) != want {
				t.Errorf("%s:\n%s", pair, script)
			}
		}
	}
}

func TestTopicOfFinishedCalls(t *testing.T) {
	for destination, want := range map[string]bool{"": true, "true": false} {
		needs := ClusterNeeds("", "5f0c", "")
		needs.Add("c", connectors.KindSink, map[string]string{
			"stream.tables": "", "transforms": "f", "transforms.f.type": "function", "transforms.f.function.name": "f",
			"transforms.f.function.destination": destination,
		})
		if script := needs.Script("User:a"); strings.Contains(script, "connect-c-calls") != want {
			t.Errorf("destination %q:\n%s", destination, script)
		}
	}
}

// A shell runs the script, with programs that print their arguments in place of Kafka's tools.
func TestScript(t *testing.T) {
	dir := t.TempDir()
	for _, tool := range []string{"kafka-topics.sh", "kafka-acls.sh"} {
		if err := os.WriteFile(filepath.Join(dir, tool), []byte("#!/bin/sh\nprintf '%s|' \"$@\""), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	needs := ClusterNeeds("", "5f0c", "")
	needs.Add("it's $HOME", connectors.KindSink, map[string]string{"topics.regex": `^shop\..*`})
	needs.Add("db\nfalse", connectors.KindSource, map[string]string{"topic.prefix": "db"})
	cmd := exec.Command("sh", "-c", needs.Script("User:CN=a b"))
	cmd.Env = []string{"PATH=" + dir}
	out, err := cmd.CombinedOutput()
	for _, want := range []string{
		"|User:CN=a b|--group|connect-it's $HOME|", "|--topic|shop.|--resource-pattern-type|prefixed|", "|--topic|db.|",
		"|--transactional-id|5f0c-|", "|millrace-offsets|--partitions|25|--config|cleanup.policy=compact|",
	} {
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s is missing: %v: %s", want, err, out)
		}
	}
}
