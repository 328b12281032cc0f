package connect

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
)

// Iceberg's sink elects its committer from the description of its consumer group, and commits offsets in its own
// transactions. So the Java host makes each of its tasks a member of the group; see Member.java.
const (
	icebergSink = "org.apache.iceberg.connect.IcebergSinkConnector"
	// icebergClient begins the plugin's settings for Kafka clients. The member uses them too.
	icebergClient = "iceberg.kafka."
	icebergGroup  = "iceberg.connect.group-id"
	// memberClientKey asks the host for a member. Its value is the prefix of the member's client settings.
	memberClientKey = "millrace.member.client.prefix"
)

// Joins implements connectors.Member.
func (s *sink) Joins(given map[string]string) bool { return needsMember(given) }

func needsMember(given map[string]string) bool {
	return strings.TrimPrefix(className(given), Prefix) == icebergSink
}

// checkMember returns the problems that would keep Iceberg's sink from finding its group.
func checkMember(given map[string]string) (problems []configdef.Problem) {
	if !needsMember(given) {
		return nil
	}
	if key := icebergClient + "bootstrap.servers"; given[key] == "" {
		problems = append(problems, configdef.Problem{Key: key, Message: fmt.Sprintf(
			"Missing required configuration %q: the plugin connects to Kafka itself. Set it to Millrace's brokers, "+
				"and add their security settings with the prefix %s", key, icebergClient)})
	}
	byName := "connect-" + given["name"]
	group, sought := cmp.Or(given[config.GroupOverride], byName), cmp.Or(given[icebergGroup], byName)
	if group != sought {
		cause := "the plugin would commit no rows; set it to the connector's consumer group, " + group
		problems = append(problems, configdef.Invalid(icebergGroup, sought, cause))
	}
	return problems
}
