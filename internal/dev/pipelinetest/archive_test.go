package pipelinetest

import (
	"context"
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// Each setting keeps deleted rows. A repair leaves them, and corrects the damaged row beside them.
func TestArchiveIsRepaired(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for name, c := range map[string]struct{ source, steps, target, want string }{
		"step":      {steps: `{mapping: 'op != "delete"'}`, want: "9 good"},
		"target":    {target: "delete.enabled: 'false'", want: "9 good"},
		"source":    {source: "skipped.operations: 'd,t'", want: "9 good"},
		"no filter": {steps: `{mapping: 'op == "delete" || row.id > 0'}`, want: "6 good"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, target := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "")
			execute(t, source.db, "CREATE TABLE t (id int PRIMARY KEY, v text); ALTER TABLE t REPLICA IDENTITY FULL;"+
				"INSERT INTO t SELECT generate_series(1, 8), 'good'")
			m := move{startNode(t), source, target}
			m.apply(fmt.Sprintf(`{pipeline: app, sources: [{url: '%s', config: {%s}}], steps: [%s],
  targets: [{url: '%s', config: {%s}}]}`, source.url(), c.source, c.steps, target.url(), c.target))
			t.Cleanup(func() {
				_, err := api.NewClient(m.REST).DeletePipeline(context.WithoutCancel(t.Context()), "app", true,
					api.DiscardWaiting)
				check(t, err)
			})
			m.wait()
			execute(t, source.db, "DELETE FROM t WHERE id<3")
			m.wait()
			execute(t, target.db, "UPDATE t SET v='bad' WHERE id=5; INSERT INTO t VALUES (99, 'good')")
			m.run("verify", "app", "--repair")
			target.expect(t, "SELECT count(*), min(v) FROM t", c.want)
		})
	}
}
