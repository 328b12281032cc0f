package pipelinetest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestRecipeAudit(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		const changes = 120
		log := postgresDatabase(t, "")
		r.write("CREATE TABLE accounts (id int PRIMARY KEY, email varchar(50), credit int)",
			"CREATE TABLE app_context (request varchar(64) PRIMARY KEY, actor varchar(100))",
			"INSERT INTO accounts VALUES (7, 'secret@example.com', 0), (8, 'secret@example.com', 0)")
		if r.source.isPostgres() {
			r.write("ALTER TABLE accounts REPLICA IDENTITY FULL")
		}
		r.applyGuide("audit.md", "who", "postgres://audit:${env:AUDIT_PASSWORD}@postgres.example:5432/audit", log.url())
		actor := func(i int) string {
			if i%3 == 0 {
				return "nobody"
			}
			return fmt.Sprint("user", i)
		}
		r.writeDisturbed(changes, func(i int) string {
			update := fmt.Sprintf("UPDATE accounts SET credit = %d;", i)
			context := fmt.Sprintf("INSERT INTO app_context VALUES ('r', '%s'); DELETE FROM app_context;", actor(i))
			return "BEGIN;" + []string{update, context + update, update + context}[i%3] + "COMMIT"
		}, `"***"`, `"hidden"`)
		r.write("BEGIN; INSERT INTO app_context VALUES ('r', 'last'); DELETE FROM accounts; COMMIT")
		r.wait(r.name)

		want := []string{"nobody INSERT 0", fmt.Sprint("last DELETE ", changes)}
		for i := 1; i <= changes; i++ {
			want = append(want, fmt.Sprintf("%s UPDATE %d %d", actor(i), i-1, i))
		}
		guide, err := os.ReadFile("../../../docs/guides/audit.md")
		check(t, err)
		query := strings.TrimSuffix(regexp.MustCompile(`(?s)SELECT to_timestamp.*?;`).FindString(string(guide)), ";")
		requireTexts(t, "the history of account 7", log.texts(t, "SELECT concat_ws(' ', coalesce(who, 'nobody'), op, "+
			"old->>'credit', data->>'credit', unknown_old) FROM ("+query+") history "+
			"WHERE at BETWEEN now() - interval '1 hour' AND now()"), want...)
		log.expect(t, "SELECT count(DISTINCT entry::json->>'transaction') FROM millrace_audit", fmt.Sprint(changes+1))
		log.expect(t, "SELECT count(*) FROM millrace_audit WHERE entry ~ 'secret|app_context'", "0")
		output(t, r.command("verify", "audit", log.url()))
	})
}
