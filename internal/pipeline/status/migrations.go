package status

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// adviseMigration gives the steps for a migration to the tables of a pipeline back that follows
// none.
func adviseMigration(p *stored.Pipeline, status *api.PipelineStatus) {
	if !p.Returns || p.FollowsMigrations() {
		return
	}
	for i := range status.Problems {
		problem := &status.Problems[i]
		code := connectors.Code(problem.Code)
		if problem.Table == "" || code != connectors.CodeTableSuspended && code != connectors.CodeCopyDiffers {
			continue
		}
		problem.Fix = "Correct the cause in the old database. This pipeline changes no schema, so after a migration:\n" +
			"1. Run the migration tool on the old database. If it finds nothing to do, the pipeline has copied its " +
			"table of applied migrations: first delete the new versions from that table in the old database, or set " +
			"its version back.\n" +
			"2. If the status still names the table, run " +
			shell.Command("millrace pipeline table reload", p.Spec.Name, problem.Table) + "\n" +
			"3. Run " + shell.Command("millrace pipeline verify", p.Spec.Name) + " --repair"
	}
}
