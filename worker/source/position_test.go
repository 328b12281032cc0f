package source

import (
	"fmt"
	"hash/fnv"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

// The ids of changes depend on this hash, and must not change with a release.
func TestHashOfPositionIsTheReleasedOne(t *testing.T) {
	for _, s := range []record.Source{{}, {Pos: 1 << 63}, {File: "binlog.000007", Pos: 4711}} {
		released := fnv.New64a()
		_, _ = fmt.Fprint(released, s.File, " ", s.Pos, 0)
		if got := hashPosition(&s); got != released.Sum64() {
			t.Errorf("%s at %d: got %x, want %x", s.File, s.Pos, got, released.Sum64())
		}
	}
}
