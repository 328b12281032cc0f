package pipelinetest

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The sink's offset stays at a file that never becomes due, and the load may lead it by only 2 MiB.
func TestLoadPassesAnOpenFile(t *testing.T) {
	testkit.Integration(t, "PostgreSQL")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{startNode(t), source, newTarget(t, "files", source)}
	r.write("CREATE TABLE t (id int PRIMARY KEY, v text)",
		"INSERT INTO t SELECT n, repeat(md5(n::text), 30) FROM generate_series(1, 3000) n", "ANALYZE")
	r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q, config: {snapshot.max.lead.bytes: 2097152}}], "+
		"targets: [{url: %q, config: {rotate.interval.ms: 0}}], verify: {every: 'off'}}", source.url(), r.tg.url))
	// A wait would finish the files.
	r.await("the end of the load", func() bool { return r.parsedStatus().State == api.PipelineStreaming })
	r.requireEqual("copy", source, r.tg)
}
