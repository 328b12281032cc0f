package pipelinetest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A mask behind a join needs a new topic, which the target cannot take before it has emptied its
// own.
func TestRefusedMaskNamesTheWayThatWorks(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const mask = `{mapping: 'row.change("card", sha256(row.card))', tables: [orders]}`
	r := newReplayRun(t, "mariadb")
	r.addPlain("hook", "tables: [orders]")
	r.applyWith(`steps: [{join: {table: orders, with: {other: {table: others, on: id = id, as: object}}}}]`)
	r.rejects.Store(true)
	r.write("INSERT INTO orders VALUES (2, 'poison', 'secret1')", "UPDATE orders SET card = 'secret2' WHERE id = 2")
	r.awaitInKafka("source.step1", "secret2")
	r.awaitParked(1)

	file := filepath.Join(t.TempDir(), "pipeline.yaml")
	check(t, os.WriteFile(file, []byte(strings.Replace(r.text, "object}}}}]", "object}}}}, "+mask+"]", 1)), 0o600))
	out, err := r.command("apply", "-f", file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "first of the pipeline's steps") {
		t.Errorf("the edit gives %v:\n%s", err, out)
	}
	r.edit("steps: [", "steps: ["+mask+", ")
	r.write("INSERT INTO orders VALUES (3, 'later', 'secret3')")
	r.edit("steps: [", `steps: [{mapping: 'row.change("note", row.note + "!")', tables: [orders]}, `)
	r.rejects.Store(false)
	r.wait("p")
	requireMasked(t, "hook", r.got["hook"](), hashed("secret1"), hashed("secret2"), hashed("secret3"), "poison!")
}
