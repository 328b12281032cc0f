package source

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	"github.com/millrace/millrace/worker/runner"
)

// brokerWithLogins starts a broker on which the user node may do everything. The user source may use
// only the topics stream and offsets, and the group of the connector near.
func brokerWithLogins(t *testing.T) (node, source kafka.Config, client *kgo.Client) {
	port := testkit.KafkaInstance(t, func(int) []string {
		return []string{
			"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT",
			"inter.broker.listener.name=PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
			"sasl.mechanism.inter.broker.protocol=PLAIN", "super.users=User:node;User:ANONYMOUS",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule " +
				`required username="node" password="node" user_node="node" user_source="source";`,
		}
	})
	brokers := []string{fmt.Sprint("127.0.0.1:", port)}
	node = kafka.Config{Brokers: brokers, Login: kafka.Login{User: "node", Password: "node"}}
	source = kafka.Config{Brokers: brokers, Login: kafka.Login{User: "source", Password: "source"}}
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...),
		kgo.SASL(plain.Auth{User: "node", Pass: "node"}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	request := kmsg.NewPtrCreateACLsRequest()
	for name, kind := range map[string]kmsg.ACLResourceType{
		"stream": kmsg.ACLResourceTypeTopic, "offsets": kmsg.ACLResourceTypeTopic,
		node.Names.Group("near", ""): kmsg.ACLResourceTypeGroup,
	} {
		request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kind, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:source", Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	testkit.Eventually(t, time.Minute, "the broker stores the ACLs", func() error {
		response, err := request.RequestWith(t.Context(), client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Results[0].ErrorCode)
	})
	return node, source, client
}

func openAdmin(t *testing.T, config kafka.Config) *kafka.Admin {
	admin, err := kafka.NewAdmin(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = admin.Close() })
	return admin
}

// A load follows its sinks with the node's login, if the source's own login cannot see their progress.
func TestPacerFallsBackToLoginOfNode(t *testing.T) {
	node, source, client := brokerWithLogins(t)
	nodeAdmin := openAdmin(t, node)
	for _, topic := range []string{"stream", "offsets", "results"} {
		if err := nodeAdmin.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
			t.Fatal(err)
		}
	}
	// write adds a record to a topic, and returns a function with which a reader passes it.
	write := func(t *testing.T, hop pacing.Hop) (pass func()) {
		written, err := client.ProduceSync(t.Context(), &kgo.Record{Topic: hop.Topic}).First()
		if err != nil {
			t.Fatal(err)
		}
		return func() {
			next := map[kafka.TopicPartition]kafka.Committed{{Topic: hop.Topic}: {Offset: written.Offset + 1}}
			testkit.Eventually(t, time.Minute, "a commit", func() error {
				return nodeAdmin.CommitGroup(t.Context(), node.Names.Group(hop.Reader, ""), next)
			})
		}
	}
	for name, c := range map[string]struct {
		route     string
		fallsBack bool
	}{
		"hidden group": {"far", true},
		"hidden topic": {"near>results>near", true},
		"visible":      {"near", false},
	} {
		t.Run(name, func(t *testing.T) {
			const lead = 1 << 20
			d := runner.Deps{
				Kafka: source, NodeKafka: node, Connector: "source", OffsetsTopic: "offsets", Offsets: &kafka.OffsetReader{},
				Gate: &runner.Gate{}, Progress: runner.NewProgress(), Logger: testkit.Logger(t),
				Settings: runner.Settings{
					Stream: "stream", Readers: []string{c.route + "=0"}, Lead: pacing.Limits{Bytes: lead},
				},
			}
			p, err := newLoadPacer(t.Context(), d, openAdmin(t, source))
			if err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithDeadline(t.Context(), testkit.Deadline(30*time.Second))
			var watching sync.WaitGroup
			defer watching.Wait()
			defer stop()
			watching.Go(func() { p.watch(ctx) })

			ticket, err := p.Reserve(ctx, connectors.LoadRequest{Bytes: lead})
			if err != nil {
				t.Fatal(err)
			}
			route, _ := pacing.ParseRoute("stream", c.route+"=0") // newLoadPacer has parsed it
			var passes []func()
			for _, hop := range route.Hops {
				passes = append(passes, write(t, hop))
			}
			ticket.Send(lead)()
			ticket.Release()
			brief, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
			if _, err := p.Reserve(brief, connectors.LoadRequest{Bytes: lead}); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("the load does not wait for its sink: %v", err)
			}
			for _, pass := range passes {
				pass()
			}
			if _, err := p.Reserve(ctx, connectors.LoadRequest{Bytes: lead}); err != nil {
				t.Fatalf("the load does not see that its sink has the rows: %v", err)
			}
			stop()
			watching.Wait()
			if (p.nodeAdmin != nil) != c.fallsBack {
				t.Errorf("uses the node's login: %t, want %t", p.nodeAdmin != nil, c.fallsBack)
			}
		})
	}
}
