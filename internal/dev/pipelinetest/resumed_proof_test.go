package pipelinetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestComparisonResumes kills the leader in the middle of a comparison, and damages the first and the
// last row. A comparison that began again would find both at once.
func TestComparisonResumes(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{startNode(t), source, newTarget(t, "postgres", source)}
	r.write("CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t SELECT n, n FROM generate_series(1, 120000) n")
	r.apply(fmt.Sprintf("pipeline: copy\nsources: [{url: %q}]\ntargets: [{url: %q}]\n"+
		"verify: {repair: false, rows_per_second: 2000}", source.url(), r.tg.url))
	r.wait("copy")
	time.Sleep(40 * time.Second) // the comparison takes a minute, and stores a checkpoint every 15 seconds
	r.Kill()
	_, err := r.tg.sql.db.Exec("UPDATE t SET v = 0 WHERE id IN (1, 120000)")
	check(t, err)
	r.start()
	r.awaitStatus("copy", "1 changed", "id=120000")
	r.awaitStatus("copy", "2 changed")
}
