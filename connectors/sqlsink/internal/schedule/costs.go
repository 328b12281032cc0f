package schedule

import (
	"math"
	"time"
)

const (
	// runRecordsMin and shortestRun are the least work that repays a transaction of its own.
	runRecordsMin = 16
	shortestRun   = 20 * time.Millisecond
	// statementCost is about what the server needs for a statement, apart from its rows. Each run has a
	// statement for each of its tables.
	statementCost = 150 * time.Microsecond
)

// costs are the latest measurements of a target.
type costs struct {
	// write is the time that a connection needs for a change, without round trips and statements.
	write time.Duration
	// commit is the time for a run's offsets and commit. Commits never overlap.
	commit time.Duration
}

// learn takes over the effort of a window.
func (c *costs) learn(e Effort) {
	if e.Commits > 0 {
		c.commit = max(time.Microsecond, e.Committing/time.Duration(e.Commits))
	}
	// The round trips of a command last about as long as a commit, unless that waits for a disk.
	fixed := time.Duration(e.WriteCommands)*c.commit + time.Duration(e.Statements)*statementCost
	if e.Writes > 0 {
		c.write = max(e.Writing-fixed, e.Writing/4) / time.Duration(e.Writes)
	}
	c.write = max(c.write, time.Microsecond)
}

// widthFor returns the largest number of connections that so many records can keep busy. With more,
// the chain of their commits would take longer than half of a run, or their further statements would
// add more than a quarter to the work.
func (c costs) widthFor(records, tables int) int {
	work := time.Duration(records) * c.write
	byCommits := int(math.Sqrt(float64(work) / float64(2*c.commit)))
	byStatements := 1 + int(work/(4*time.Duration(max(tables, 1))*statementCost))
	return max(1, min(byCommits, byStatements, int(work/shortestRun), records/runRecordsMin))
}

// runRecords returns the size of a run that lasts at least so long, and long enough for the other
// connections to write a hot row and commit meanwhile.
func (c costs) runRecords(least time.Duration, width int) int {
	lasts := max(least, 3*time.Duration(width)*(c.write+c.commit))
	return max(runRecordsMin, int(lasts/c.write))
}

// estimate returns the time for runs. A change that waits for the preceding run overlaps with no
// other such change, so many hot keys can make runs slower than one transaction that merges them.
func (c costs) estimate(runs []Run, width int) time.Duration {
	var all, chained int
	for i, run := range runs {
		all += len(run.Writes)
		for _, w := range run.Writes {
			if w.After == i {
				chained++
			}
		}
	}
	chain := time.Duration(chained)*c.write + time.Duration(len(runs))*c.commit
	return max(chain, time.Duration(all/width)*c.write)
}
