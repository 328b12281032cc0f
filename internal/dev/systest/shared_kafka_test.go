package systest

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/kafkaconf"
)

// lineCopy is a source, a transform and a sink that copy the lines of a file.
type lineCopy struct {
	configs map[string]map[string]string
	lines   []string
}

func newLineCopy(t *testing.T, topic string, lines int) lineCopy {
	t.Helper()
	in, out := filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "out")
	l := lineCopy{configs: map[string]map[string]string{
		"source": {"connector.class": "FileStreamSource", "file": in, "topic": topic, "value.converter": "string"},
		"step": {
			"connector.class": "transform", "topics": topic, "transform.output.topic": topic + "2", "transform.mapping": "keep",
		},
		"sink": {"connector.class": "FileStreamSink", "file": out, "topics": topic + "2", "value.converter": "string"},
	}}
	for range lines {
		l.lines = append(l.lines, rand.Text()+rand.Text())
	}
	slices.Sort(l.lines)
	if err := os.WriteFile(in, []byte(strings.Join(l.lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l lineCopy) run(t *testing.T, c fleet.Cluster) {
	t.Helper()
	for name, config := range l.configs {
		create(t.Context(), t, c, name, config)
	}
	testkit.Eventually(t, time.Minute, "each line arrives once", func() error {
		text, _ := os.ReadFile(l.configs["sink"]["file"])
		if got := slices.Sorted(strings.FieldsSeq(string(text))); !slices.Equal(got, l.lines) {
			return fmt.Errorf("%d of %d lines", len(got), len(l.lines))
		}
		return nil
	})
}

// Two named clusters run connectors with equal names on one Kafka. Neither takes the other's name or backup.
func TestClusterNames(t *testing.T) {
	t.Parallel()
	ctx, broker, backup := t.Context(), embeddedBroker(t), filepath.Join(t.TempDir(), "backup.json")
	prodNodes, prod := nodes(t, 1, "--brokers", broker, "--cluster-name", "prod")
	_, stage := nodes(t, 1, "--brokers", broker, "--cluster-name", "stage")
	lines := newLineCopy(t, "a", 3)
	lines.configs["source"]["producer.override.acks"] = "1"
	lines.run(t, prod)
	newLineCopy(t, "b", 3).run(t, stage)
	millrace(ctx, t, prod, "verify", "topic", "a")
	if p, err := prod.Progress(ctx, "source"); err != nil || !strings.Contains(fmt.Sprint(p.Notices), "override.acks") {
		t.Errorf("no notice names the override without effect: %+v, %v", p, err)
	}

	millrace(ctx, t, prod, "cluster", "backup", backup)
	millrace(ctx, t, prod, "cluster", "restore", "--force", backup)
	const fix = `--cluster-name="prod"`
	out, err := exec.CommandContext(ctx, bin, "cluster", "restore", "--force", backup, "--url", stage.URL).CombinedOutput()
	if err == nil || !strings.Contains(string(out), fix) {
		t.Errorf("the restore under another name: %v: %s", err, out)
	}
	prodNodes.Args = []string{"--brokers", broker}
	worker, err := prodNodes.Add("unnamed", "--roles", "worker")
	if err != nil || worker.Start() != nil {
		t.Fatalf("cannot start the worker: %v", err)
	}
	testkit.Eventually(t, time.Minute, "the worker without the name stops", func() error {
		if log := worker.Log(2000); worker.Alive() || !strings.Contains(log, fix) {
			return errors.New(log)
		}
		return nil
	})
}

// The real Kafka, with its authorizer and a small request limit, gets exactly the printed topics and ACLs.
func TestPrintedACLsSuffice(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	admin, users := kafkaWithACLs(t)
	lines := newLineCopy(t, "lines", 10_000)
	args := []string{"cluster", "acls", "--cluster-name", "prod", "--json"}
	for name, config := range lines.configs {
		config["name"], config["producer.override.max.request.size"] = name, "90000"
		if name != "sink" {
			config["topic.creation.default.partitions"] = "4"
		}
		file := filepath.Join(t.TempDir(), "connector.json")
		text, _ := json.Marshal(config)
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "-f", file)
	}
	var needs kafkaconf.Needs
	if out, err := exec.CommandContext(ctx, bin, args...).CombinedOutput(); json.Unmarshal(out, &needs) != nil {
		t.Fatalf("%v: %s", err, out)
	}
	needs.Topics = append(needs.Topics, kafkaconf.Topic{Name: "foreign"})
	needs.ACLs = append(needs.ACLs,
		kafkaconf.ACL{Resource: "topic", Name: "foreign", Pattern: "prefixed", Operations: []string{"Describe"}})
	grantNeeds(t, admin, needs)

	f, c := nodes(t, 1, "--brokers", users, "--cluster-name", "prod", "--kafka-security-protocol", "SASL_PLAINTEXT",
		"--kafka-sasl-username", "millrace", "--kafka-sasl-password", "right")
	lines.run(t, c)
	for name := range lines.configs {
		stop(ctx, t, c, name)
		if _, err := c.ResetOffsets(ctx, name); err != nil {
			t.Errorf("the reset of %s: %v", name, err)
		}
	}
	if log := f.Nodes[0].Log(1 << 20); strings.Contains(log, "authoriz") || strings.Contains(log, "cannot produce") {
		t.Errorf("Kafka has refused a request:\n%s", log)
	}
	checkDenials(t, c, lines)
	checkPipelineACLs(t, c, admin)
}

func checkPipelineACLs(t *testing.T, c fleet.Cluster, admin string) {
	t.Helper()
	ctx, server := t.Context(), testkit.MariaDB(t)
	db, from := testkit.Database(t, server)
	copied, to := testkit.Database(t, server)
	if _, err := db.Exec("CREATE TABLE items (id int PRIMARY KEY) SELECT 7 AS id"); err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprintf("mysql://%s:%s@%s/", server.User, server.Password, server.Addr)
	spec := api.PipelineSpec{
		Name: "shop", Retention: "10s",
		Sources: []api.PipelineSource{{URL: address + from}}, Targets: []api.PipelineTarget{{URL: address + to}},
	}
	if err := c.Do(ctx, http.MethodPut, "/millrace/v1/pipelines/shop", spec, nil); err != nil {
		t.Fatal(err)
	}
	var needs kafkaconf.Needs
	out := millrace(ctx, t, c, "cluster", "acls", "--pipeline", "shop", "--json")
	if err := json.Unmarshal([]byte(out), &needs); err != nil || !strings.Contains(out, "prod.millrace.shop.") {
		t.Fatalf("%v: %s", err, out)
	}
	limited := kafkaconf.Needs{Topics: needs.Topics}
	for _, acl := range needs.ACLs {
		acl.Operations = slices.DeleteFunc(slices.Clone(acl.Operations), func(name string) bool { return name == "Delete" })
		limited.ACLs = append(limited.ACLs, acl)
	}
	grantNeeds(t, admin, limited)
	testkit.Eventually(t, 30*time.Second, "the pipeline copies its table", func() error {
		return errors.Join(c.Do(ctx, http.MethodPut, "/millrace/v1/pipelines/shop/resume", nil, nil),
			copied.QueryRow("SELECT id FROM items").Scan(new(int)))
	})
	awaitDenial := func(want bool) {
		testkit.Eventually(t, time.Minute, fmt.Sprint("the status names the missing ACL: ", want), func() error {
			status, err := c.PipelineStatus(ctx, "shop")
			if err == nil && strings.Contains(fmt.Sprint(status.Problems), "ACL Delete on topic") != want {
				return fmt.Errorf("%+v", status)
			}
			return err
		})
	}
	awaitDenial(true)
	grantNeeds(t, admin, needs)
	awaitDenial(false)
}

func checkDenials(t *testing.T, c fleet.Cluster, lines lineCopy) {
	t.Helper()
	for i, x := range []struct{ like, key, value, want string }{
		{"source", "topic", "foreign", "ACL Write on topic foreign"},
		{"source", "topic", "foreign-new", "ACL Create on topic foreign-new"},
		{"source", "topic", "hidden", "ACL Describe on topic hidden"},
		{"source", "producer.override.transaction.timeout.ms", "99000000", "timeout is larger"},
		{"sink", "topics", "foreign", "ACL Read on topic foreign"},
		{"sink", "consumer.override.group.id", "theirs", "ACL Read on group theirs"},
	} {
		name, config := fmt.Sprint("denied", i), maps.Clone(lines.configs[x.like])
		config["name"], config[x.key] = name, x.value
		create(t.Context(), t, c, name, config)
		testkit.Eventually(t, 30*time.Second, x.want, func() error {
			s, err := c.Status(t.Context(), name)
			if err != nil || len(s.Tasks) == 0 || !strings.Contains(s.Tasks[0].Trace, x.want) {
				return fmt.Errorf("%+v, %w", s, err)
			}
			return nil
		})
	}
}

// kafkaWithACLs starts a broker. It returns the administrator's address, and the one for the user millrace.
func kafkaWithACLs(t *testing.T) (admin, users string) {
	t.Helper()
	testkit.KafkaInstance(t, func(port int) []string {
		admin, users = fmt.Sprint("127.0.0.1:", port), fmt.Sprint("127.0.0.1:", port+2)
		listeners := "PLAINTEXT://" + admin + ",USERS://" + users
		return []string{
			fmt.Sprintf("listeners=%s,CONTROLLER://127.0.0.1:%d", listeners, port+1), "advertised.listeners=" + listeners,
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
			"sasl.enabled.mechanisms=PLAIN", "super.users=User:ANONYMOUS", "socket.request.max.bytes=100000",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"listener.name.users.plain.sasl.jaas.config=" +
				`org.apache.kafka.common.security.plain.PlainLoginModule required user_millrace="right";`,
		}
	})
	return admin, users
}

func grantNeeds(t *testing.T, broker string, needs kafkaconf.Needs) {
	t.Helper()
	request := kmsg.NewPtrCreateACLsRequest()
	for _, a := range needs.ACLs {
		for _, operation := range a.Operations {
			acl := kmsg.CreateACLsRequestCreation{
				ResourceName: a.Name, Principal: "User:millrace", Host: "*", PermissionType: kmsg.ACLPermissionTypeAllow,
			}
			if err := errors.Join(acl.ResourceType.UnmarshalText([]byte(a.Resource)),
				acl.ResourcePatternType.UnmarshalText([]byte(a.Pattern)),
				acl.Operation.UnmarshalText([]byte(operation))); err != nil {
				t.Fatal(err)
			}
			request.Creations = append(request.Creations, acl)
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := request.RequestWith(t.Context(), client); err != nil {
		t.Fatal(err)
	}
	admin, err := kafka.NewAdmin(t.Context(), kafka.Config{Brokers: []string{broker}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	for _, topic := range needs.Topics {
		config := kafka.TopicConfig{Partitions: topic.Partitions, Configs: topic.Configs}
		if err := admin.EnsureTopic(t.Context(), topic.Name, config); err != nil {
			t.Fatal(err)
		}
	}
}
