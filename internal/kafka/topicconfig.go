package kafka

import (
	"maps"
	"strconv"
)

// TopicConfig describes a new topic.
type TopicConfig struct {
	// Partitions is 0 or -1 for the brokers' default.
	Partitions int32
	// Replication is the user's choice. With 0 or -1, EnsureTopic chooses.
	Replication int16
	// Configs are the required settings. The creation fails if the brokers refuse one.
	Configs map[string]string
	// Preferred are settings that the topic works without. Each gets its first value that the brokers
	// accept, or else their default. Configs override them.
	Preferred map[string][]string
	// AtMost are preferred settings that EnsureTopic also lowers in an existing topic.
	AtMost map[string]int64
	// offsets means that the topic holds offsets, which must never expire.
	offsets bool
}

// Names of topic settings.
const (
	MaxMessageBytes = "max.message.bytes"
	segmentBytes    = "segment.bytes"
	segmentMS       = "segment.ms"
	minInSync       = "min.insync.replicas"
)

// LargestMessage is the preferred max.message.bytes of topics with rows: 96 MiB. Brokers accept
// requests of 100 MiB by default.
const LargestMessage = "100663296"

// LargeMessages returns the preference for the largest messages that the brokers allow. Hosted
// services limit them to 20 or 8 MiB.
func LargeMessages() map[string][]string {
	return map[string][]string{MaxMessageBytes: {LargestMessage, "20971520", "8388608"}}
}

// SmallSegments returns limits for the size and age of segments. Kafka neither compacts nor trims the
// segment that it writes, and by default begins the next one only after 1 GiB or 7 days. Four hours
// and 50 MiB are the lowest values that Confluent Cloud accepts.
func SmallSegments(bytes int64) map[string]int64 {
	return map[string]int64{segmentBytes: bytes, segmentMS: 4 * 60 * 60 * 1000}
}

// StreamTopicConfig returns the settings of a topic that keeps all records in one order.
func StreamTopicConfig() TopicConfig {
	return TopicConfig{
		Partitions: 1, Configs: map[string]string{"cleanup.policy": "delete"},
		Preferred: LargeMessages(), AtMost: SmallSegments(100 << 20),
	}
}

// LogTopicConfig is StreamTopicConfig for a topic whose records stay until a task deletes them.
func LogTopicConfig() TopicConfig {
	c := StreamTopicConfig()
	c.Configs[RetentionMS], c.Configs[RetentionBytes] = unlimited, unlimited
	return c
}

// StateTopicConfig returns the settings of the changelog of a task's state.
func StateTopicConfig() TopicConfig {
	return TopicConfig{
		Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact"},
		Preferred: map[string][]string{MaxMessageBytes: {"8388608"}}, AtMost: SmallSegments(64 << 20),
	}
}

// EventsTopicConfig returns the settings of the leader's topic for events. A connector reuses a limited
// number of keys, so compaction removes its older events. Retention removes those of deleted connectors.
func EventsTopicConfig() TopicConfig {
	c := HistoryTopicConfig()
	c.Configs["cleanup.policy"] = "compact,delete"
	c.Preferred = map[string][]string{"retention.ms": {"2592000000"}}
	return c
}

// HistoryTopicConfig returns the settings of the leader's topics for the history of changes, and for
// the results of comparisons.
func HistoryTopicConfig() TopicConfig {
	return TopicConfig{
		Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact"}, AtMost: SmallSegments(16 << 20),
	}
}

// Optional returns the values of each setting that the topic works without, the best one first.
func (c TopicConfig) Optional() map[string][]string {
	optional := map[string][]string{}
	maps.Copy(optional, c.Preferred)
	for name, value := range c.AtMost {
		if holdsMessages(name, value, c.Configs) {
			optional[name] = []string{strconv.FormatInt(value, 10)}
		}
	}
	for name := range c.Configs {
		delete(optional, name)
	}
	return optional
}

// holdsMessages is false for a segment.bytes below max.message.bytes. Kafka refuses a batch that is
// larger than a segment.
func holdsMessages(name string, value int64, settings map[string]string) bool {
	largest, err := strconv.ParseInt(settings[MaxMessageBytes], 10, 64)
	return name != segmentBytes || err != nil || value >= largest
}
