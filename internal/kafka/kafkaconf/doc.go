// Package kafkaconf translates the settings of nodes and connectors for Kafka: into the configuration of clients,
// and into the topics and ACLs that an administrator must create.
package kafkaconf
