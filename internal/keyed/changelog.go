package keyed

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
)

var notInTopic = regexp.MustCompile(`[^a-zA-Z0-9._-]`)

// Changelog returns the topic with the state of a consumer group's connector.
func Changelog(group string) string {
	if len(group) > 200 || notInTopic.MatchString(group) {
		group = fmt.Sprintf("%.200s-%.6x", notInTopic.ReplaceAllString(group, "_"), sha256.Sum256([]byte(group)))
	}
	return group + "-state"
}

// ChangelogConfigs returns the settings of a changelog topic.
func ChangelogConfigs() map[string]string {
	return map[string]string{"cleanup.policy": "compact", "segment.bytes": "67108864", "max.message.bytes": "8388608"}
}

// loadBytesMax bounds the memory of a Loader.
const loadBytesMax = 32 << 20

// Loader fills a Store from a changelog. It sorts the writes, so that each page of the file is written less often.
type Loader struct {
	Store  *Store
	writes map[string][]byte
	bytes  int
}

// Put writes a key, at the latest in Flush.
func (l *Loader) Put(key string, value []byte) {
	if l.writes == nil {
		l.writes = map[string][]byte{}
	}
	l.writes[key] = value
	const overhead = 64 // of a map entry
	if l.bytes += len(key) + len(value) + overhead; l.bytes >= loadBytesMax {
		l.Flush()
	}
}

// Flush writes all keys to the store.
func (l *Loader) Flush() {
	for _, key := range slices.Sorted(maps.Keys(l.writes)) {
		l.Store.Put(Entry{key, l.writes[key]})
	}
	clear(l.writes)
	l.bytes = 0
}
