package pipelinetest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The trigger undoes each repair, and the automatic reload too.
func TestCopyRecoversWhenItsTriggerIsDropped(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const inPostgres = `CREATE FUNCTION zero() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.v = 0; RETURN new; END';
		CREATE TRIGGER zero BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION zero();`
	for name, c := range map[string]struct{ kind, create, drop string }{
		"postgres":   {"postgres", inPostgres, "DROP TRIGGER zero ON t"},
		"unreported": {"postgres", inPostgres, "DROP TRIGGER zero ON t"},
		"mariadb":    {"mariadb", "CREATE TRIGGER zero BEFORE UPDATE ON t FOR EACH ROW SET new.v = 0", "DROP TRIGGER zero"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := sourceServer(t, "postgres")(t)
			r := tableRun{startNode(t), source, newTarget(t, c.kind, source)}
			r.write("CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 1), (2, 2)")
			r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], targets: [{url: %q}], verify: {every: 5s}}",
				source.url(), r.tg.url))
			r.wait("copy")
			execute(t, r.tg.sql.db, c.create)
			if name != "unreported" { // the sink looks for triggers when a definition changes
				r.write("ALTER TABLE t ADD w int; UPDATE t SET w = 1 WHERE id = 1")
				r.awaitStatus("copy", "[target-trigger]")
			}
			r.write("UPDATE t SET v = 7 WHERE id = 1")
			r.awaitStatus("copy", "A repair has not made it equal", "has tried to repair table public.t")
			if status, _ := r.pipeline("status", "copy").Output(); strings.Contains(string(status), "has repaired") {
				t.Errorf("the status lists a repair:\n%s", status)
			}
			execute(t, r.tg.sql.db, c.drop)
			testkit.Eventually(t, 3*time.Minute, "a healthy status", func() error {
				status, err := r.pipeline("status", "copy").Output()
				if !strings.Contains(string(status), "copy: streaming") {
					return fmt.Errorf("%s", status)
				}
				return err
			})
			r.requireEqual("copy", source, r.tg)
			output(t, r.pipeline("delete", "copy", "--clean"))
		})
	}
}
