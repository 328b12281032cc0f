package worker

import (
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/kafkaconf"
	"github.com/millrace/millrace/worker/runner"
)

// clientOf returns the configuration of a task's Kafka clients.
func clientOf(d runner.Deps, c parsed) (kafka.Config, error) {
	names := d.Kafka.Names
	if err := names.Check(d.ClusterID); err != nil {
		return d.Kafka, connectors.Retriable(err) // this node is about to stop
	}
	if names != "" && c.plugin.Kind == connectors.KindSink && c.resolved[config.GroupOverride] == "" {
		if m, ok := c.plugin.NewSink().(connectors.Member); ok && m.Joins(c.resolved) {
			return d.Kafka, fmt.Errorf("the plugin uses its consumer group itself, and does not know the cluster's name: "+
				"set %s=%s", config.GroupOverride, names.Group(d.Connector, ""))
		}
	}
	return kafkaconf.ForConnector(d.Kafka, c.values, c.plugin.Kind)
}
