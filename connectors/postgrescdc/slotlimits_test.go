package postgrescdc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestSlotLimits(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgresInstance(t, testkit.PostgresLatest)
	db, name := srv.Database(t)
	run, cfg := runner(t, db), config(srv, name, "snapshot.mode", "no_data", keySlotFailover, "true")
	set := func(setting string) { run("ALTER SYSTEM SET "+setting, "SELECT pg_reload_conf()") }
	await := func(text string, read func() (any, error)) {
		t.Helper()
		testkit.Eventually(t, time.Minute, text, func() error {
			if got := fmt.Sprint(read()); !strings.Contains(got, text) {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
	}
	diagnoses := func() (any, error) { return diagnose(t.Context(), cfg) }
	run("CREATE TABLE a (id int PRIMARY KEY)", "SELECT pg_create_physical_replication_slot('away', true)")
	task := open(t, cfg, nil)
	set("synchronized_standby_slots='away'")
	await("synchronized_standby_slots: away", diagnoses)
	run("INSERT INTO a VALUES (1)")
	set("synchronized_standby_slots=''")
	steps := until(t, task, sees("a"))
	_ = task.Close()
	if bytes, err := new(source).RetainedLog(t.Context(), cfg); bytes <= 0 {
		t.Errorf("the slot retains %d bytes: %v", bytes, err)
	}

	set("idle_replication_slot_timeout='1h'")
	await("idle_replication_slot_timeout is 1h0m0s", diagnoses)
	await("after 1h0m0s", func() (any, error) { return new(source).CheckLog(t.Context(), cfg, 40*time.Minute) })
	set("idle_replication_slot_timeout='1s'")
	await("no usable slot", func() (any, error) { run("CHECKPOINT"); return new(source).CheckLog(t.Context(), cfg, 0) })
	await("idle_replication_slot_timeout", func() (any, error) {
		_, err := tryOpen(t, cfg, steps[len(steps)-1].offset)
		return nil, err
	})
}
