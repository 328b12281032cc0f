package postgrescdc

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Without table events, a sink would write NULL for the value that the create of a moved row lacks.
func TestMovedRowOfAlteredTable(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id int PRIMARY KEY, body text)", "ALTER TABLE a ALTER body SET STORAGE EXTERNAL",
		"INSERT INTO a VALUES (1, repeat('x', 3000))")
	task := open(t, config(srv, name), nil)
	until(t, task, snapshotDone)
	run("UPDATE a SET id = 2; ALTER TABLE a RENAME body TO note")
	until(t, task, func(s step) bool {
		for _, e := range s.events {
			if e.Op == "delete" || e.Op == "tombstone" {
				continue
			}
			if want := `id=i2|note="` + strings.Repeat("x", 3000) + `"`; e.After != want {
				t.Errorf("got %.100s, want the whole row", e)
			}
			return true
		}
		return false
	})
}
