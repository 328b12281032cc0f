package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/IBM/sarama"
)

// resource is a kind of resource in Kafka's ACLs.
type resource struct {
	kind   string
	denial sarama.KError
}

var (
	onTopic       = resource{"topic", sarama.ErrTopicAuthorizationFailed}
	onGroup       = resource{"group", sarama.ErrGroupAuthorizationFailed}
	onTransaction = resource{"transactional id", sarama.ErrTransactionalIDAuthorizationFailed}
	onCluster     = resource{"cluster", sarama.ErrClusterAuthorizationFailed}
)

// needs adds the missing ACL to a denial of this kind of resource, because Kafka names neither operation nor resource.
// It returns all other errors, and nil, unchanged.
func (r resource) needs(operation, name string, err error) error {
	if !errors.Is(err, r.denial) {
		return err
	}
	return fmt.Errorf("the Kafka user lacks the ACL %s on %s %s (see millrace cluster acls): %w",
		operation, r.kind, name, err)
}

// Denied reports whether an ACL or a policy of the brokers forbids a request on a topic.
func Denied(err error) bool {
	return errors.Is(err, onTopic.denial) || errors.Is(err, sarama.ErrPolicyViolation)
}

// deniedTopics lists the topics that a response denies.
func deniedTopics(byTopic map[string][]*sarama.PartitionError) string {
	var denied []string
	for topic, parts := range byTopic {
		if len(parts) > 0 && parts[0].Err == onTopic.denial {
			denied = append(denied, topic)
		}
	}
	slices.Sort(denied)
	return strings.Join(denied, ", ")
}
