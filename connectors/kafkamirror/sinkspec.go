package kafkamirror

import (
	"context"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/kafkaconf"
)

const (
	// sourcePrefix begins the source's keys for a connection. The sink has the same keys without it.
	sourcePrefix   = "source.cluster."
	sinkBrokers    = "bootstrap.servers"
	sinkPartitions = "topic.partitions"
	sinkReplicas   = kafkaconf.SinkReplicas
)

var connectionKeys = []string{Protocol, Mechanism, tokenURL, JAAS, TrustStore, KeyStore}

var sinkSpec = func() *configdef.Spec {
	keys := []configdef.Key{
		{
			Name: sinkBrokers, Type: configdef.List, Default: "", Importance: configdef.High, Group: "Kafka",
			Doc: "Brokers to write to, as host:port. Empty: the cluster's own Kafka.", Rows: configdef.RowsChange,
			Example: "kafka.example:9092", Begin: true,
		},
		{
			Name: sinkPartitions, Type: configdef.Int, Default: "0", HasMin: true, Importance: configdef.Medium,
			Group: "Kafka", Doc: "Number of partitions of a new topic. 0: the brokers' default.", Rows: configdef.RowsStay,
		},
		{
			Name: sinkReplicas, Type: configdef.Int, Default: "0", HasMin: true, HasMax: true, Max: 32767,
			Importance: configdef.Low, Group: "Kafka", Rows: configdef.RowsStay,
			Doc: "Number of replicas of a new topic. 0: the node's topic-replicas, or up to 3.",
		},
	}
	for _, name := range connectionKeys {
		k, _ := spec.Lookup(name)
		k.Name, k.Group, k.DependsOn, k.Rows = strings.TrimPrefix(name, sourcePrefix), "Kafka", nil, configdef.RowsStay
		keys = append(keys, k)
	}
	return configdef.New(keys...)
}()

func init() {
	connectors.Register(connectors.Plugin{
		Class: "kafka-sink", Kind: connectors.KindSink, Version: "1.0.0", Spec: sinkSpec,
		Doc:          "Writes records to Kafka topics, each once, in the partition of its key.",
		KeyConverter: "bytes", ValueConverter: "bytes", Validate: validateSink,
		NewSink: func() connectors.SinkTask { return &sink{} },
	})
	connectors.RegisterEndpoint(connectors.Endpoint{
		Class: "kafka-sink", WholeURL: true, OptionalHost: true, ManyHosts: true,
		Schemes: []connectors.Scheme{{Name: "kafka", Port: "9092", Label: "Kafka"}, {Name: "kafka+ssl", Port: "9093"}},
		Example: "kafka:///shop.${table}",
		Help:    "The path names the topics. kafka://user:password@host:9092/ is another cluster.",
		Params:  []connectors.Param{{Names: "partitions", Key: sinkPartitions}, {Names: "replicas", Key: sinkReplicas}},
		Managed: map[string]string{sinkBrokers: "url"}, URLKeys: []string{sinkBrokers},
		Target: &connectors.TargetEndpoint{
			Events: true, Config: sinkConfig, Topics: func(a *connectors.Address) string { return a.Path },
			TopicName: topicName,
		},
	})
}

func sinkConfig(r connectors.TargetRequest) map[string]string {
	c := map[string]string{}
	for name, value := range addressKeys(r.Address) {
		c[strings.TrimPrefix(name, sourcePrefix)] = value
	}
	return c
}

// targetCluster returns the cluster that a sink writes to.
func targetCluster(ctx context.Context, v configdef.Values) (kafka.Config, error) {
	if len(v.List(sinkBrokers)) == 0 {
		if home, ok := kafka.Home(ctx); ok {
			return home, nil
		}
		return kafka.Config{}, configdef.Errorf("the cluster's own Kafka is not known here: set %s",
			configdef.Ref(sinkBrokers))
	}
	given := map[string]string{}
	for name, value := range v.Given() {
		given[sourcePrefix+name] = value
	}
	asSource, problems := spec.Parse(given)
	if len(problems) > 0 {
		return kafka.Config{}, configdef.AsError(problems)
	}
	return cluster(asSource)
}

func validateSink(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := sinkSpec.Parse(config)
	if len(problems) > 0 || len(v.List(sinkBrokers)) == 0 {
		return problems
	}
	c, err := targetCluster(ctx, v)
	if err == nil {
		var admin *kafka.Admin
		if admin, err = kafka.NewAdmin(ctx, c); err == nil {
			_ = admin.Close()
			return nil
		}
	}
	return []configdef.Problem{configdef.InvalidBecause(sinkBrokers, v.Given()[sinkBrokers], err)}
}
