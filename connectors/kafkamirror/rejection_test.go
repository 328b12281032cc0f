package kafkamirror

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

func TestRejections(t *testing.T) {
	addr, topic := testkit.Kafka(t), testkit.UniqueName("rejections")
	cluster := kafka.Config{Brokers: []string{addr}}
	admin, err := kafka.NewAdmin(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	settings := map[string]string{"cleanup.policy": "compact", "max.message.bytes": "100000"}
	if err := admin.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1, Configs: settings}); err != nil {
		t.Fatal(err)
	}
	noise := make([]byte, 1_600_000)
	rand.Read(noise)
	bad := map[string]record.Record{
		"max.message.bytes": {Topic: topic, Key: "k", Value: noise},
		"too large":         {Topic: topic, Key: "k", Value: noise[:150_000]}, // it shares a batch at first
		"needs a key":       {Topic: topic, Value: "x"},
		"invalid topic":     {Topic: "..", Value: "x"},
	}
	good := record.Record{Topic: topic, Key: "k", Value: "x"}
	connectortest.Rejections(t, &sink{}, map[string]string{sinkBrokers: addr}, good, bad)
	n := 0
	err = kafka.ReadToEnd(t.Context(), cluster, admin, topic, nil, func(kafka.Fetched) error { n++; return nil })
	if err != nil || n != 2*len(bad) {
		t.Errorf("the topic has %d messages: %v", n, err)
	}
}

func TestDeniedTopics(t *testing.T) {
	addr := fmt.Sprint("127.0.0.1:", testkit.KafkaInstance(t, func(int) []string {
		return []string{
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"allow.everyone.if.no.acl.found=true",
		}
	}))
	request := kmsg.NewPtrCreateACLsRequest()
	add := func(topic string, permission kmsg.ACLPermissionType, operation kmsg.ACLOperation) {
		request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			ResourceName: topic, Principal: "User:ANONYMOUS", Host: "*", PermissionType: permission, Operation: operation,
		})
	}
	add("visible", kmsg.ACLPermissionTypeAllow, kmsg.ACLOperationDescribe)
	add("hidden", kmsg.ACLPermissionTypeDeny, kmsg.ACLOperationAll)
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, denyErr := request.RequestWith(t.Context(), client)
	admin, err := kafka.NewAdmin(t.Context(), kafka.Config{Brokers: []string{addr}})
	if err := errors.Join(denyErr, err); err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	testkit.Eventually(t, time.Minute, "the ACLs", func() error {
		if _, err := admin.Partitions(t.Context(), "hidden"); !kafka.Denied(err) {
			return errors.New("the topic is not denied")
		}
		return nil
	})
	connectortest.Rejections(t, &sink{}, map[string]string{sinkBrokers: addr}, record.Record{Topic: "open"},
		map[string]record.Record{"ACL Write": {Topic: "visible"}, "ACL Describe": {Topic: "hidden"}})
}
