package pipelinetest

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestExcludedColumnLeavesChangesParkedInTheSource(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := newReplayRun(t, "postgres")
	r.write("CREATE TABLE people (id int PRIMARY KEY, n int, card text, pin text, email text)")
	r.addPlain("hook", "tables: [people]")
	r.applyWith(`steps: [{mapping: 'row.with({"x": 10 / row.n}).change("email", sha256(row.email))', tables: [people]}]`)
	r.write("INSERT INTO people VALUES (1, 0, 'secret', 'secret', 'secret1')")
	r.awaitParked(1)
	r.edit("sources: [{", "sources: [{config: {column.exclude.list: public.people.card, "+
		"column.mask.with.3.chars: public.people.pin}, ")
	r.write("INSERT INTO people VALUES (2, 1, 'secret', 'secret', 'secret2')")
	r.write("INSERT INTO orders VALUES (2, 'behind', '')")
	r.awaitInKafka("source", "behind")
	r.edit("10 / row.n", "row.n")
	r.wait("p")
	requireMasked(t, "hook", r.got["hook"](), hashed("secret1"), hashed("secret2"), `"pin":"***"`)
}

func TestExcludedMemberLeavesContextsParkedInTheSource(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r, log := newReplayRun(t, "mariadb"), t.TempDir()
	r.write("CREATE TABLE t (id int PRIMARY KEY)", contextTableSQL)
	r.text = fmt.Sprintf(`{pipeline: p, sources: [{url: %q, context: {table: who}}], tables: [t],
		steps: [{mapping: 'row.with({"x": 10 / row.id})'}], targets: [{url: "audit://%s"}]}`, r.source.url(), log)
	r.edit()
	r.wait("p")
	r.write("BEGIN;" + contextRow("ann") + "INSERT INTO t VALUES (0); COMMIT")
	r.awaitParked(1)
	r.edit("table: who", "table: who, exclude: [email]")
	r.edit("10 / row.id", "row.id")
	r.wait("p")
	requireTexts(t, "the log", auditedActors(t, log), "t INSERT 0 ann")
}
