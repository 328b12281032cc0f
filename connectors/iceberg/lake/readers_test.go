package lake

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
)

// Readers that others wrote see the rows of the model: deletes in files of the same snapshot, of
// older ones, after compaction and after expiry. ICEBERG_READERS names more of them than make test
// has.
func TestReaders(t *testing.T) {
	defer func(n int) { segmentBytes = n }(segmentBytes)
	segmentBytes = 2000
	readers := strings.Split(os.Getenv("ICEBERG_READERS"), ",")
	if readers[0] == "" {
		readers = []string{"duckdb"}
	}
	for _, way := range ways {
		if len(readers) == 1 && (way.deletes != Positions || way.partitions == "region") {
			continue
		}
		t.Run(fmt.Sprintf("%s,v%s,%s", way.deletes, way.version, way.partitions), func(t *testing.T) {
			s := newShop(t, way.partitions, way.version)
			tbl := s.open(t, 1, way.deletes)
			want, offset := map[int64]string{}, int64(0)
			interval := func() {
				t.Helper()
				for range 300 {
					id, region, note := int64(rand.IntN(200)), string("abc"[rand.IntN(3)]), fmt.Sprint(offset)
					if offset++; offset%5 == 0 {
						must(t, tbl.Delete(row(id, "", "")))
						delete(want, id)
						continue
					}
					must(t, tbl.Upsert(t.Context(), row(id, region, note)))
					want[id] = region + " " + note
				}
				must(t, tbl.Commit(t.Context(), map[connectors.TopicPartition]int64{tp: offset}))
			}
			look := func(when string) {
				t.Helper()
				for _, reader := range readers {
					if way.deletes == Equality && reader == "pyiceberg" && when != "compacted" {
						continue // it refuses them, and says so
					}
					got := map[string]string{}
					for _, r := range icetest.Read(t, reader, s.folder(t), "id", "region", "note") {
						got[fmt.Sprint(r[0])] = fmt.Sprint(r[1], " ", r[2])
					}
					bad := 0
					for id, w := range want {
						if got[fmt.Sprint(id)] != w {
							bad++
						}
					}
					if bad > 0 || len(got) != len(want) {
						t.Errorf("%s, %s: %d rows for %d, %d of them wrong", reader, when, len(got), len(want), bad)
					}
				}
			}
			for range 4 {
				interval()
			}
			look("changed")
			tbl.upkeep.commits = lookEvery
			must(t, tbl.Maintain(t.Context(), Maintenance{Compact: true, MaxAge: 1}))
			tbl.upkeep.cleaning.Wait()
			look("compacted")
			interval()
			look("changed again")
		})
	}
}
