package erase

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify/contract"
)

var errWithdrawn = errors.New("the permit has ended")

// onEachServer runs a test with the deletion of row 2 from a table with the rows 1, 2 and 3.
func onEachServer(t *testing.T, test func(t *testing.T, d contract.Deletion)) {
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			d := contract.Deletion{Postgres: kind == "postgres", Quoted: "t", Where: "id = 2"}
			if d.Postgres {
				d.DB, _ = testkit.PostgreSQL(t).Database(t)
			} else {
				d.DB, _ = testkit.Database(t, testkit.MariaDB(t))
			}
			execute(t, d.DB, "CREATE TABLE t (id int PRIMARY KEY)")
			execute(t, d.DB, "INSERT INTO t VALUES (1), (2), (3)")
			test(t, d)
		})
	}
}

func execute(t *testing.T, db *sql.DB, statement string) {
	t.Helper()
	if _, err := db.ExecContext(t.Context(), statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}

func value(t *testing.T, db *sql.DB, query string) (text string) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), query).Scan(&text); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return text
}

func expectSum(t *testing.T, db *sql.DB, want string) {
	t.Helper()
	if got := value(t, db, "SELECT sum(id) FROM t"); got != want {
		t.Errorf("the ids add up to %s, want %s", got, want)
	}
}

// The session returns to the pool with its former timeout.
func TestDeletesSelectedRows(t *testing.T) {
	onEachServer(t, func(t *testing.T, d contract.Deletion) {
		d.DB.SetMaxOpenConns(1)
		timeout := map[bool]string{true: "SHOW idle_in_transaction_session_timeout", false: "SELECT @@wait_timeout"}
		before := value(t, d.DB, timeout[d.Postgres])
		if err := Rows(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		expectSum(t, d.DB, "4")
		d.Where = "absent = 1"
		if err := Rows(t.Context(), d); err == nil {
			t.Error("a failed statement gives no error")
		}
		if after := value(t, d.DB, timeout[d.Postgres]); after != before {
			t.Errorf("the session's timeout has changed from %s to %s", before, after)
		}
	})
}

// The permit is asked before the rows are locked, and again while they are.
func TestEndOfPermitKeepsRows(t *testing.T) {
	onEachServer(t, func(t *testing.T, d contract.Deletion) {
		for granted, want := range [][]bool{{false}, {false, true}} {
			var locked []bool
			d.Permit = func(ctx context.Context) error {
				_, err := d.DB.ExecContext(ctx, "SELECT id FROM t WHERE id = 2 FOR UPDATE NOWAIT")
				locked = append(locked, err != nil)
				if len(locked) > granted {
					return errWithdrawn
				}
				return nil
			}
			if err := Rows(t.Context(), d); !errors.Is(err, errWithdrawn) || !slices.Equal(locked, want) {
				t.Errorf("with %d permits: %v; the row was locked: %v, want %v", granted, err, locked, want)
			}
			expectSum(t, d.DB, "6")
		}
	})
}

// The process freezes with its last permit. The server frees the rows, and refuses the late commit.
func TestFrozenProcessDeletesNothing(t *testing.T) {
	onEachServer(t, func(t *testing.T, d contract.Deletion) {
		calls := 0
		d.Permit = func(ctx context.Context) error {
			calls++
			if calls == 2 {
				ctx, cancel := context.WithDeadline(ctx, testkit.Deadline(30*time.Second))
				defer cancel()
				if _, err := d.DB.ExecContext(ctx, "UPDATE t SET id = 2 WHERE id = 2"); err != nil {
					t.Errorf("the sink cannot write the row: %v", err)
				}
			}
			return nil
		}
		if err := Rows(t.Context(), d); err == nil {
			t.Error("the late commit gives no error")
		}
		expectSum(t, d.DB, "6")
	})
}

// journal is a database without transactions. It notes each step, and fails at one.
type journal struct {
	contract.Reader
	steps   []string
	failsAt string
}

func (j *journal) note(step string) error {
	j.steps = append(j.steps, step)
	if step == j.failsAt {
		return errWithdrawn
	}
	return nil
}

func (j *journal) Query(_ context.Context, statement string, _ func([][]byte)) error {
	return j.note(statement)
}

// The plan fixes the versions of the rows, so it must precede the permit. Any error ends the deletion.
func TestOrderWithoutTransactions(t *testing.T) {
	all := []string{"plan id = 2", "permit", "first", "second"}
	for at, failsAt := range append(slices.Clone(all), "") {
		j := &journal{failsAt: failsAt}
		err := Rows(t.Context(), contract.Deletion{
			Where: "id = 2", Reader: j, Permit: func(context.Context) error { return j.note("permit") },
			Plan: func(_ context.Context, where string) ([]string, error) { return all[2:], j.note("plan " + where) },
		})
		if want := all[:min(at+1, len(all))]; !slices.Equal(j.steps, want) || (err == nil) != (failsAt == "") {
			t.Errorf("with a failure at %q: %v after %q, want %q", failsAt, err, j.steps, want)
		}
	}
}
