package lake

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
)

// history is a table with full files of 100 rows each, and the rows that it should have.
type history struct {
	*shop
	tbl    *Table
	want   map[int64]string
	offset int64
}

// newHistory makes a table with file 0.
func newHistory(t *testing.T, deletes Deletes, version string) *history {
	t.Helper()
	h := &history{shop: newShop(t, "", version), want: map[int64]string{}}
	h.tbl = h.open(t, 1, deletes)
	h.addFile(t, 0)
	tasks, err := h.load(t).Scan().PlanFiles(t.Context())
	must(t, err)
	h.set(t, iceberg.Properties{table.WriteTargetFileSizeBytesKey: fmt.Sprint(tasks[0].File.FileSizeBytes() * 9 / 8)})
	return h
}

func (h *history) set(t *testing.T, props iceberg.Properties) {
	t.Helper()
	txn := h.tbl.tbl.NewTransaction()
	must(t, txn.SetProperties(props))
	must(t, h.tbl.send(t.Context(), txn))
}

func (h *history) addFile(t *testing.T, file int64) {
	t.Helper()
	for id := file * 100; id < file*100+100; id++ {
		h.put(t, id, fmt.Sprintf("%x%x%x%x", rand.Uint64(), rand.Uint64(), rand.Uint64(), rand.Uint64()))
	}
	h.commit(t)
}

func (h *history) put(t *testing.T, id int64, note string) {
	t.Helper()
	must(t, h.tbl.Upsert(t.Context(), row(id, "a", note)))
	h.want[id] = "a " + note
}

// remove deletes n rows of a file.
func (h *history) remove(t *testing.T, file, n int64) {
	t.Helper()
	for id := file * 100; n > 0; id++ {
		if _, there := h.want[id]; there {
			must(t, h.tbl.Delete(row(id, "", "")))
			delete(h.want, id)
			n--
		}
	}
}

func (h *history) commit(t *testing.T) {
	t.Helper()
	h.offset++
	must(t, h.tbl.Commit(t.Context(), map[connectors.TopicPartition]int64{tp: h.offset}))
}

func (h *history) deleteFiles(t *testing.T) string {
	t.Helper()
	return h.load(t).CurrentSnapshot().Summary.Properties["total-delete-files"]
}

// One position delete file names rows of several data files. It stays until the last of them is rewritten.
func TestCompactionKeepsSharedDeletes(t *testing.T) {
	h := newHistory(t, Positions, "2")
	for range lookEvery { // these delete files make the first data file due, but not the second
		h.remove(t, 0, 1)
		h.commit(t)
	}
	h.addFile(t, 1)
	h.remove(t, 0, 1)
	h.remove(t, 1, 1)
	h.commit(t)
	before := h.tbl.head
	must(t, h.tbl.Maintain(t.Context(), Maintenance{Compact: true}))
	if h.tbl.head == before {
		t.Fatal("nothing was compacted")
	}
	h.check(t, h.want)
}

// A compaction that runs out of time continues after later commits, and in the end no delete file is left.
func TestCompactionInSteps(t *testing.T) {
	const fullFiles = 4
	for _, way := range ways {
		if way.deletes == Rewrite || way.partitions != "" {
			continue
		}
		t.Run(fmt.Sprintf("%s,v%s", way.deletes, way.version), func(t *testing.T) {
			h := newHistory(t, way.deletes, way.version)
			for file := int64(1); file < fullFiles; file++ {
				h.addFile(t, file)
			}
			for range 6 {
				for file := range int64(fullFiles) {
					h.remove(t, file, 6)
				}
				h.commit(t)
			}
			before := h.tbl.head
			must(t, h.tbl.Maintain(t.Context(), Maintenance{Compact: true, Until: time.Now().Add(-time.Second)}))
			if h.tbl.head != before {
				t.Fatal("a compaction began after its time")
			}
			for step := 1; step <= fullFiles; step++ {
				if h.tbl.upkeep.commits < lookEvery || h.deleteFiles(t) == "0" {
					t.Fatalf("the compaction has ended after %d of %d files", step-1, fullFiles)
				}
				h.tbl.upkeep.commits = 0
				must(t, h.tbl.upkeep.compact(t.Context(), func() bool { return true }))
				h.check(t, h.want)
				h.put(t, int64(1000+step), "new")
				h.commit(t)
			}
			// The commits between the steps have written an equality delete file each.
			if n := h.deleteFiles(t); n != "0" && way.deletes != Equality || h.tbl.upkeep.commits >= lookEvery {
				t.Errorf("after the last step: %s delete files, %d commits towards the next compaction",
					n, h.tbl.upkeep.commits)
			}
			h.check(t, h.want)
		})
	}
}

// The library plans a large file as several parts. Whatever replaces the file must read all of them.
func TestLargeFiles(t *testing.T) {
	for _, way := range ways {
		if way.partitions != "" {
			continue
		}
		t.Run(fmt.Sprintf("%s,v%s", way.deletes, way.version), func(t *testing.T) {
			h := newHistory(t, way.deletes, way.version)
			h.set(t, iceberg.Properties{
				table.ParquetRowGroupLimitKey: "10", table.ReadSplitTargetSizeKey: "1",
				table.WriteTargetFileSizeBytesKey: "1000000",
			})
			h.addFile(t, 1)
			if tasks, err := h.load(t).Scan().PlanFiles(t.Context()); err != nil || len(tasks) < 10 {
				t.Fatalf("the files have %d parts: %v", len(tasks), err)
			}
			h.tbl = h.open(t, 2, way.deletes) // it knows the file only from the plan
			for range lookEvery {
				h.remove(t, 1, 4)
				h.commit(t)
			}
			must(t, h.tbl.Maintain(t.Context(), Maintenance{Compact: true}))
			h.check(t, h.want)
		})
	}
}

// Rows that one way has deleted stay deleted when the connector continues in another way.
func TestWayChanges(t *testing.T) {
	for _, version := range []string{"2", "3"} {
		t.Run("v"+version, func(t *testing.T) {
			h := newHistory(t, Positions, version)
			h.addFile(t, 1)
			for i, deletes := range []Deletes{Positions, Rewrite, Equality, Positions, Equality, Rewrite, Positions} {
				h.tbl = h.open(t, uint64(2+i), deletes)
				h.remove(t, 0, 3)
				h.remove(t, 1, 3)
				h.put(t, 99, fmt.Sprint("step ", i))
				h.commit(t)
				if h.check(t, h.want); t.Failed() {
					t.Fatalf("after step %d, with deletes=%s", i, deletes)
				}
			}
		})
	}
}

// Each commit adds manifests. Compaction must take as many away, or planning gets slower for ever.
func TestManifestsStayFew(t *testing.T) {
	h := newHistory(t, Positions, "3")
	h.set(t, iceberg.Properties{table.WriteTargetFileSizeBytesKey: "100000000"})
	for i := range int64(4*lookEvery - 1) {
		h.put(t, i, "changed")
		h.commit(t)
		must(t, h.tbl.Maintain(t.Context(), Maintenance{Compact: true}))
	}
	store, err := h.tbl.fs(t.Context())
	must(t, err)
	manifests, err := h.load(t).CurrentSnapshot().Manifests(store)
	must(t, err)
	if len(manifests) > 3*lookEvery {
		t.Errorf("the table has %d manifests", len(manifests))
	}
	h.check(t, h.want)
}

// A steady flow always leaves small files to join. Files with many deleted rows must get their turn, too.
func TestCompactionTakesAllKinds(t *testing.T) {
	h := newHistory(t, Positions, "3")
	h.addFile(t, 1)
	small := h.load(t).CurrentSnapshot().Summary.Properties["added-files-size"]
	for id := range int64(3000) {
		h.put(t, 1000+id, fmt.Sprintf("%x%x%x%x", rand.Uint64(), rand.Uint64(), rand.Uint64(), rand.Uint64()))
	}
	h.set(t, iceberg.Properties{table.WriteTargetFileSizeBytesKey: small + "0"}) // ten small files fit into one
	h.commit(t)
	for file := range int64(30) {
		h.remove(t, 10+file, 50)
	}
	for id := range int64(lookEvery) {
		h.put(t, 5000+id, "new")
		h.commit(t)
	}
	must(t, h.tbl.Maintain(t.Context(), Maintenance{Compact: true}))
	if n := h.deleteFiles(t); n != "0" {
		t.Errorf("%s files still have deleted rows", n)
	}
	h.check(t, h.want)
}

// A task that restarts before each tenth commit still compacts, and keeps few snapshots.
func TestBoundedAcrossRestarts(t *testing.T) {
	const snapshotsMax = 8
	h := newHistory(t, Positions, "2")
	h.set(t, iceberg.Properties{table.WriteTargetFileSizeBytesKey: "100000000"})
	for i := range int64(3 * lookEvery) {
		if i%3 == 0 {
			h.tbl = h.open(t, uint64(2+i), Positions)
		}
		h.put(t, 100+i, "new")
		h.commit(t)
		must(t, h.tbl.Maintain(t.Context(), Maintenance{
			Compact: true, MaxAge: time.Hour, TableFirst: true, MaxCount: snapshotsMax,
		}))
		h.tbl.upkeep.cleaning.Wait()
	}
	files, err := h.tbl.wholeFiles(t.Context())
	must(t, err)
	if snapshots := h.load(t).Metadata().Snapshots(); len(snapshots) > snapshotsMax || len(files) > 2*lookEvery {
		t.Errorf("the table has %d snapshots and %d files", len(snapshots), len(files))
	}
	h.check(t, h.want)
}

// The spec of a dropped column stays as long as a snapshot uses it, and no longer.
func TestDeadSpecExpires(t *testing.T) {
	h := &history{shop: newShop(t, "region", "2")}
	h.tbl = h.open(t, 1, Positions)
	for range 2 { // the update leaves a delete file
		must(t, h.tbl.Upsert(t.Context(), row(1, "a", "b")))
		h.commit(t)
	}
	fields := h.tbl.Schema().Fields()
	must(t, h.tbl.Replace(t.Context(), []iceberg.NestedField{fields[0], fields[2]}, []int{1},
		func(write RowFunc) error { return write(row(1, "b", "")[:2]) }))
	h.tbl = h.open(t, 2, Positions)
	for id := range int64(lookEvery) {
		must(t, h.tbl.Upsert(t.Context(), row(2+id, "c", "")[:2]))
		h.commit(t)
	}
	must(t, h.tbl.Maintain(t.Context(), Maintenance{Compact: true})) // it drops the manifests of the old files
	specsAfter := func(age time.Duration) int {
		must(t, h.tbl.Expire(t.Context(), Maintenance{MaxAge: age}))
		return len(h.load(t).Metadata().PartitionSpecs())
	}
	if n := specsAfter(time.Hour); n != 2 {
		t.Errorf("with all snapshots, the table has %d specs", n)
	}
	if n := specsAfter(time.Nanosecond); n != 1 {
		t.Errorf("with its last snapshot, the table has %d specs", n)
	}
}
