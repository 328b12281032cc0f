package sink

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
)

// Transactions of two streams arrive in pieces. Some are larger than the sink's memory, and some contain events.
func TestTransactionsStayWhole(t *testing.T) { withAndWithoutStep(t, keepTransactionsWhole) }

func keepTransactionsWhole(t *testing.T, r *rig) {
	r.loseEvery = 7
	r.start()
	rnd := rand.New(rand.NewPCG(1, 2))
	var todo [2][]string
	var want [2]string
	for txn := range 40 {
		table := string("ab"[txn%2])
		row := fmt.Sprintf("%s:%d ", table, txn)
		entries := strings.Repeat(row, 1+rnd.IntN(3)*rnd.IntN(60))
		if txn%3 == 0 {
			entries += table + ":described " + row
		}
		todo[txn%2], want[txn%2] = append(todo[txn%2], strings.Fields(entries+".")...), want[txn%2]+entries
	}
	for len(todo[0])+len(todo[1]) > 0 {
		s := rnd.IntN(2)
		n := min(len(todo[s]), 1+rnd.IntN(30))
		r.send(fmt.Sprint("s", s+1), strings.Join(todo[s][:n], " "))
		todo[s] = todo[s][n:]
	}
	r.has("a", want[0])
	r.has("b", want[1])
	r.stop()
	commitOf := map[string]int{}
	for n, commit := range r.commits {
		for _, entry := range commit {
			if first, ok := commitOf[entry]; ok && first != n && !strings.HasSuffix(entry, "described") {
				t.Fatalf("transaction %s is in commits %d and %d", entry, first, n)
			}
			commitOf[entry] = n
		}
	}
	if r.largestPut > 20 {
		t.Errorf("the sink got %d records at once, more than max.bytes.in.flight", r.largestPut)
	}
}

func TestTruncationCommitsWithItsRows(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send("s1", "a:reload-begun:truncated a:1 .")
	r.has("a", "a:reload-begun a:1")
	if r.stop(); len(r.commits) != 1 {
		t.Errorf("readers have seen an empty table: %v", r.commits)
	}
}

func TestHeldTablesCatchUpExactlyOnce(t *testing.T) { withAndWithoutStep(t, catchUpExactlyOnce) }

func catchUpExactlyOnce(t *testing.T, r *rig) {
	seed := uint64(time.Now().UnixNano())
	t.Log("seed", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	r.loseEvery = 5
	r.start()
	pick := func() string { return string("abc"[rnd.IntN(3)]) }
	want := map[string]string{}
	for round := range 25 {
		var entries []string
		for i := range 1 + rnd.IntN(50) {
			entry := fmt.Sprintf("%s:%d-%d ", pick(), round, i)
			if rnd.IntN(30) == 0 {
				entry = pick() + ":described "
			}
			entries, want[entry[:1]] = append(entries, entry), want[entry[:1]]+entry
		}
		r.send("s1", strings.Join(entries, "")+"z:1 .")
		r.setBroken(pick(), rnd.IntN(2) == 0)
		if rnd.IntN(6) == 0 {
			r.start(pick())
		}
		r.has("z", strings.Repeat("z:1 ", round+1)) // a healthy table always flows
	}
	r.with(func() { clear(r.broken) })
	r.start()
	r.shows("a=streaming b=streaming c=streaming z=streaming")
	for table, entries := range want {
		r.has(table, entries)
	}
}

func TestTableStates(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send("s1", "a:reload-begun b:reload-begun b:reload-ended c:described")
	r.shows("a=loading b=streaming c=streaming")
	r.setBroken("c", true)
	r.send("s1", "b:reload-begun c:1 . :synced")
	r.reports("markers:")
	r.start() // the stream is idle, so the states come from the notes
	r.shows("a=loading b=reloading c=suspended")
	r.reports("The sink has suspended table c: no privilege")
	r.start("src:a")
	r.setBroken("c", false)
	r.send("s1", "a:reload-ended b:dropped")
	r.shows("a=paused c=streaming")
	r.has("ac", "a:reload-begun c:described c:1")
}

// Table a is swapped for table b, as tools for online schema changes do it.
func TestRenameOfHeldTable(t *testing.T) {
	for _, broken := range []string{"a", "o"} {
		t.Run(broken, func(t *testing.T) {
			r := newRig(t)
			r.start()
			r.send("s1", "a:described:1 b:described:2")
			r.shows("a=streaming b=streaming")
			r.setBroken(broken, true)
			r.send("s1", "a:1 . o:described:1 a:described:2 b:described:3 o:2 a:3 b:4 z:1 .")
			r.shows("a=suspended b=suspended o=suspended z=streaming")
			r.start()
			r.setBroken(broken, false)
			r.has("abo", "a:described b:described a:1 o:described a:described b:described o:2 a:3 b:4")
		})
	}
}

func TestRenameOfPausedTable(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send("s1", "a:described:1")
	r.shows("a=streaming")
	r.start("a")
	r.send("s1", "b:described:1 b:1 z:1 .")
	r.shows("a=paused b=suspended z=streaming")
	r.start()
	r.shows("b=streaming z=streaming")
	r.has("ab", "a:described b:described b:1")
}

func TestCascadeHoldsParentAndChild(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send("s1", "c:described:1:p p:described:2")
	r.shows("c=streaming p=streaming")
	r.setBroken("c", true)
	r.send("s1", "p:1 c:2 p:3 z:1 .")
	r.shows("c=suspended p=suspended z=streaming")
	r.start("c")
	r.setBroken("c", false)
	r.shows("c=paused p=suspended z=streaming")
	r.start()
	r.has("cp", "c:described p:described p:1 c:2 p:3")
}

func TestReloadReplacesRejectedRow(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send("s1", "a:1 a:poison a:2 b:1 . a:reload-begun")
	r.shows("a=suspended b=streaming")
	r.has("ab", "a:1 b:1")
	r.send("s1", "a:reload-ended")
	r.has("a", "a:1 a:2 a:reload-begun a:reload-ended")
}

// The user corrects the table at the source, so its earlier records will never fit.
func TestReloadReplacesUnfitTable(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send("s1", "a:unfit a:unfit b:unfit .")
	r.shows("a=suspended b=suspended")
	r.send("s1", "a:reload-begun a:1 . a:reload-ended b:dropped")
	r.has("a", "a:reload-begun a:1 a:reload-ended")
	r.has("b", "b:dropped")
}

func TestSkippedReloadPassesItsLimitOn(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send("s1", "a:unfit . a:reload-begun:limited :synced")
	r.reports("markers:")
	r.start()
	r.send("s1", "a:reload-begun a:reload-ended")
	r.has("a", "a:reload-begun:limited a:reload-ended")
}

func TestTargetLosesCatchUp(t *testing.T) {
	r := newRig(t)
	r.setBroken("a", true)
	r.start()
	r.send("s1", "a:1 b:1 .")
	r.has("ab", "b:1")
	var backup map[connectors.TopicPartition]int64
	r.with(func() { backup = maps.Clone(r.offsets) })
	r.send("s1", "a:2 b:2 . :synced")
	r.reports("markers:")
	r.setBroken("a", false)
	r.has("a", "a:1 a:2")
	r.shows("a=streaming b=streaming")
	r.stop()
	r.commits, r.offsets = r.commits[:1], backup
	r.start()
	r.has("a", "a:1 a:2")
	r.has("b", "b:1 b:2")
}

func TestReloadReplacesDeletedRecords(t *testing.T) {
	r := newRig(t)
	r.setBroken("a", true)
	r.start()
	r.send("s1", "a:1 b:1 . a:2 b:2 .")
	r.has("ab", "b:1 b:2")
	r.must(r.admin.DeleteRecords(t.Context(), "s1", map[int32]int64{0: 3}))
	r.reports(causeLost)
	r.setBroken("a", false)
	r.send("s1", "a:reload-begun a:3 . a:reload-ended")
	r.has("a", "a:reload-begun a:3 a:reload-ended")
	r.shows("a=streaming b=streaming")
}

func TestToleratedRecordsInLargeTransaction(t *testing.T) {
	r := newRig(t)
	r.deps.Settings.Dead.TolerateAll = true
	r.start()
	rows := strings.Repeat("a:1 ", 30)
	r.send("s1", rows+"a:poison "+rows+"a:poison .")
	r.has("a", rows+rows)
	r.stop()
	if dropped := r.deps.Progress.Message().RecordsDropped; len(r.commits) != 1 || dropped != 2 {
		t.Errorf("%d commits and %d skipped records, want 1 and 2", len(r.commits), dropped)
	}
}

func TestPlainTopicResumes(t *testing.T) {
	r := newRig(t)
	r.deps.Settings.Topics, r.deps.Settings.Dead.TolerateAll = []string{"in"}, true
	r.setBroken("in", true)
	for range 2 {
		r.start()
		r.reports("The sink has suspended topic in: no privilege")
		r.reports("lag_records:5")
	}
	r.setBroken("in", false)
	r.has("i", "in:0 in:1 in:2 in:3 in:4")
	r.await("findings and lag", "0 0", func() []string {
		p := r.deps.Progress.Message()
		return strings.Fields(fmt.Sprint(len(p.Findings), p.LagRecords))
	})
}

func TestUnsuitableStreamTopics(t *testing.T) {
	r := newRig(t)
	for want, c := range map[string]kafka.TopicConfig{
		"has 2 partitions": {Partitions: 2},
		"is compacted":     {Partitions: 1, Configs: map[string]string{"cleanup.policy": "compact"}},
	} {
		topic := want[:2]
		r.must(r.admin.EnsureTopic(t.Context(), topic, c))
		r.send(topic, "a:1 .")
		r.deps.Settings.Topics = []string{topic}
		if err := Run(t.Context(), r.deps, r.journal, decoder(t), nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
