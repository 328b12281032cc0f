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
	r.addPlain("hook", "on_error: suspend-table")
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

// In each table, the shapes before and after the statements do not tell a rename from an added column.
func TestStricterMaskCoversReusedNames(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"mariadb", "postgres"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := newReplayRun(t, kind)
			r.write("CREATE TABLE reused (id int PRIMARY KEY, note text, mail text)",
				"CREATE TABLE added (id int PRIMARY KEY, note text, mail text)")
			r.addPlain("hook", "on_error: suspend-table")
			r.applyWith("steps: []")
			r.pauseConnectors("p.hook.")
			add := "ALTER TABLE added ADD email text"
			if kind == "mariadb" {
				add += " AFTER note"
			}
			r.write("INSERT INTO reused VALUES (1, 'note1', 'secret1')", "INSERT INTO added VALUES (1, 'note2', 'public1')")
			r.awaitInKafka("source", "note2")
			r.write("ALTER TABLE reused RENAME COLUMN mail TO email", "ALTER TABLE reused ADD mail text", add,
				"INSERT INTO added (id, email) VALUES (2, 'secret2')",
				"INSERT INTO reused VALUES (2, 'last', 'secret3', 'public2')")
			r.awaitInKafka("source", "last")
			r.edit("steps: []", `steps: [{mapping: 'row.change("email", sha256(row.email))', tables: [reused, added]}]`)
			r.resume()
			requireMasked(t, "hook", r.got["hook"](), "note1", "public1", "public2", hashed("secret3"))
		})
	}
}
