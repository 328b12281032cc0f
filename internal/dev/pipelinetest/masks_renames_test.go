package pipelinetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// pauseConnectors pauses the connectors whose names begin with a text, so that changes wait for
// them.
func (r *replayRun) pauseConnectors(prefix string) {
	for name := range strings.FieldsSeq(string(output(r.t, r.command("connector", "list")))) {
		if strings.HasPrefix(name, prefix) {
			output(r.t, r.command("connector", "pause", name))
			tableRun{node: r.node}.await("the pause of "+name, func() bool {
				status := strings.ToLower(string(output(r.t, r.command("connector", "status", name))))
				return strings.Contains(status, "paused") && !strings.Contains(status, "running")
			})
		}
	}
}

func (r *replayRun) resume() {
	output(r.t, r.pipeline("resume", "p"))
	r.wait("p")
}

func (r *replayRun) addHistory(keys string) *database {
	history := postgresDatabase(r.t, "")
	r.targets = append(r.targets, fmt.Sprintf("{name: dw, shape: history, url: %q, %s}", history.url(), keys))
	return history
}

func TestStricterMaskCoversFormerNames(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := newReplayRun(t, "mariadb")
	r.write("CREATE TABLE renamed (id int PRIMARY KEY, mail text, note text)",
		"CREATE TABLE replaced (id int PRIMARY KEY, email text, fresh text, note text)",
		"CREATE TABLE swapped (id int PRIMARY KEY, email text, other text, note text)",
		"CREATE TABLE former (id int PRIMARY KEY, mail text, note text)",
		"CREATE TABLE unmasked (id int PRIMARY KEY, mail text, note text)")
	r.addPlain("hook", "on_error: wait")
	r.applyWith("steps: []")
	r.pauseConnectors("p.hook.")
	r.write("INSERT INTO renamed VALUES (1, 'secret1', 'note1')", "ALTER TABLE renamed RENAME COLUMN mail TO email",
		"ALTER TABLE renamed RENAME COLUMN id TO number",
		"INSERT INTO replaced VALUES (1, 'secret2', 'secret3', 'note2')", "ALTER TABLE replaced DROP email",
		"ALTER TABLE replaced RENAME COLUMN fresh TO email",
		"INSERT INTO swapped VALUES (1, 'x', 'secret4', 'note3')",
		"ALTER TABLE swapped RENAME COLUMN email TO other, RENAME COLUMN other TO email",
		"INSERT INTO former VALUES (1, 'secret5', 'note4')", "RENAME TABLE former TO moved",
		"ALTER TABLE moved RENAME COLUMN mail TO email",
		"INSERT INTO unmasked VALUES (1, 'public', 'note5')", "ALTER TABLE unmasked RENAME COLUMN mail TO address",
		"INSERT INTO renamed VALUES (2, 'secret6', 'last')")
	r.awaitInKafka("source", "last")
	r.edit("steps: []",
		`steps: [{mapping: 'row.change("email", sha256(row.email))', tables: [renamed, replaced, swapped, moved]}]`)
	r.resume()
	requireMasked(t, "hook", r.got["hook"](), `{"id":"1","mail":null,"note":"note1"}`, "note2", "note3", "note4",
		"public", hashed("secret6"))
}
