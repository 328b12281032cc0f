package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestVersionTableKeepsBase(t *testing.T) {
	db := emptySession(t)
	baseFrom := func(offset int64) uint64 {
		versions := &versionTable{db: db, name: "versions", partitions: map[connectors.TopicPartition]*partition{}}
		p := versions.partitionOf(streamPartition, offset)
		must(t, versions.base(t.Context()))
		return p.base
	}
	if first, next := baseFrom(0), baseFrom(100); first == 0 || next != first {
		t.Errorf("the base %d becomes %d after a restart", first, next)
	}
}
