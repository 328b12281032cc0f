package pipelinetest

import (
	"regexp"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestBlockerIsNamed lets a report block a schema change of a copy. A user of MySQL or MariaDB
// first needs the privilege that the status asks for.
func TestBlockerIsNamed(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb", "mysql"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source := postgresDatabase(t, "REPLICATION")
			r := tableRun{source: source, tg: newTarget(t, kind, source), node: startNode(t)}
			r.write("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
			r.create("")
			r.wait("copy")
			report, err := r.tg.sql.db.BeginTx(t.Context(), nil)
			check(t, err)
			query, session := "SELECT CONCAT('connection ', CONNECTION_ID(), ' of') FROM t", ""
			if kind == "postgres" {
				query = "SELECT 'process ' || pg_backend_pid() || ' of' FROM t"
			}
			check(t, report.QueryRow(query).Scan(&session))
			r.write("ALTER TABLE t ADD v int; INSERT INTO t VALUES (2, 2)", "INSERT INTO u VALUES (1)")
			problem := r.awaitProblem(connectors.CodeTableLocked)
			t.Log(problem.Message)
			awaitRows(t, r.tg.sql, "SELECT id FROM u", "1")
			if kind != "postgres" {
				execute(t, r.tg.sql.db, regexp.MustCompile("GRANT PROCESS .*`").FindString(problem.Message))
			}
			r.awaitStatus("copy", session)
			if kind == "mysql" {
				execute(t, r.tg.sql.db, "GRANT SELECT ON performance_schema.* TO "+r.tg.sql.user)
				r.awaitStatus("copy", "Locks on it are held by "+session)
			}
			check(t, report.Rollback())
			r.requireEqual("copy", source, r.tg)
		})
	}
}
