package postgrescdc

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func awaitValue(t *testing.T, db *sql.DB, query, want string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, query, func() error {
		var got string
		if err := db.QueryRowContext(t.Context(), query).Scan(&got); err != nil || got == want {
			return err
		}
		return fmt.Errorf("got %s, want %s", got, want)
	})
}

// The standby has the slot and serves the chunks. Its lag and its restart lose nothing.
func TestStandby(t *testing.T) {
	t.Parallel()
	primary := testkit.PostgresInstance(t, testkit.PostgresLatest)
	runner(t, handle(t, primary.URL))("CREATE ROLE reader LOGIN REPLICATION PASSWORD 'reader'",
		"CREATE DATABASE shop OWNER reader")
	standby, restart := testkit.PostgresStandby(t, primary, testkit.PostgresLatest, "hot_standby_feedback=on")
	db, replica := handle(t, primary.WithDatabase("shop")), handle(t, standby.URL)
	run, onStandby := runner(t, db), runner(t, replica)
	run("GRANT EXECUTE ON FUNCTION pg_log_standby_snapshot TO reader",
		"CREATE TABLE a (id int PRIMARY KEY)", "ALTER TABLE a OWNER TO reader", "INSERT INTO a VALUES (1), (2), (3)",
		"CREATE TABLE keyless AS SELECT 1 n", "ALTER TABLE keyless OWNER TO reader, REPLICA IDENTITY FULL")
	cfg := config(primary, "shop", keyUser, "reader", keyPassword, "reader",
		keyStandbyHost, standby.Host(), keyStandbyPort, standby.Port(),
		keyOverrides, "public.a", keyOverrides+".public.a", "SELECT * FROM a WHERE pg_is_in_recovery()")
	check := func(what string, steps []step, want ...int) {
		t.Helper()
		if got := rowIDs(steps...); !slices.Equal(got, want) {
			t.Fatalf("%s: got rows %v, want %v", what, got, want)
		}
	}
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	if check("snapshot", steps, 1, 2, 3); !slices.ContainsFunc(steps, sees("keyless")) {
		t.Error("the snapshot lacks the table without a key")
	}
	const slots = "SELECT count(*) FROM pg_replication_slots"
	awaitValue(t, db, slots, "0")
	awaitValue(t, replica, slots, "1")

	// The log lacks the rows of a table from before its publication, so its snapshot must wait for the standby.
	run("CREATE TABLE b (id int PRIMARY KEY)")
	awaitValue(t, handle(t, standby.WithDatabase("shop")), "SELECT count(*) FROM b", "0")
	onStandby("SELECT pg_wal_replay_pause()")
	awaitValue(t, replica, "SELECT pg_get_wal_replay_pause_state()", "paused")
	run("INSERT INTO b VALUES (4)", "ALTER TABLE b OWNER TO reader", flushLogSQL)
	testkit.Eventually(t, time.Minute, "a stalled standby counts as a backlog", func() error {
		if stalled, err := task.Backlog(t.Context()); err != nil || stalled {
			return err
		}
		return fmt.Errorf("the source of slot %s looks idle", cfg[keySlot])
	})
	signal(task.stream.wake)
	onStandby("SELECT pg_wal_replay_resume()")
	steps = until(t, task, durable(t, task, sees("b")))
	check("new table", steps, 4)

	_ = task.Close()
	run("INSERT INTO a VALUES (5)")
	restart()
	task = open(t, cfg, steps[len(steps)-1].offset)
	check("restart", untilID(t, task, 5), 5)
	_ = task.Close()

	replica = handle(t, standby.URL)
	if err := task.Clean(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	awaitValue(t, replica, slots, "0")
	promote(t, replica)
	if _, err := tryOpen(t, cfg, nil); err == nil || !strings.Contains(err.Error(), "is not a standby") {
		t.Errorf("a promoted standby: %v", err)
	}
}
