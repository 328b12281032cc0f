package verify

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/verify/erase"
)

// The permit ends while the delete runs, as for a worker that freezes after its first question.
func TestDeleteNeedsPermitUntilCommit(t *testing.T) {
	for _, kind := range []string{"postgres", "mariadb"} {
		db := empty(t, kind)
		db.exec("CREATE TABLE a (id int PRIMARY KEY)", "CREATE TABLE b (id int PRIMARY KEY)", "INSERT INTO b VALUES (1)")
		withdrawn, permits := errors.New("withdrawn"), 1
		o := Options{Source: db.place("a"), Copy: db.place("b"), Key: []string{"id"}, Settle: time.Millisecond}
		o.Permit = func(context.Context) error {
			if permits == 0 {
				return withdrawn
			}
			permits--
			return nil
		}
		c := New(o)
		if _, err := c.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		rows := c.deletionOf([][]string{{"1"}})
		if err := erase.Rows(t.Context(), rows); !errors.Is(err, withdrawn) {
			t.Errorf("%s: the delete has returned %v", kind, err)
		}
		expect(t, run(t, o), 0, "extra id=1")
		permits = 2
		if err := erase.Rows(t.Context(), rows); err != nil {
			t.Fatal(err)
		}
		expect(t, run(t, o), 0)
	}
}
