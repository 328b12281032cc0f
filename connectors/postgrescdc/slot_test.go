package postgrescdc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestSlotInCreation: a slot has no place yet while the server waits for open transactions. Who took it for complete
// would begin at 0/0 without the rows of these transactions.
func TestSlotInCreation(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE z (a INT PRIMARY KEY)")
	cfg := config(srv, name, "snapshot.mode", "no_data")
	_ = open(t, cfg, nil).Close() // makes the publication, too
	testkit.Eventually(t, 5*time.Second, "the slot is free", func() error {
		_, err := db.ExecContext(t.Context(), "SELECT pg_drop_replication_slot($1)", "s_"+name)
		return err
	})

	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(t.Context(), "INSERT INTO a VALUES (1)"); err != nil {
		t.Fatal(err)
	}
	first := make(chan error, 1)
	go func() {
		_, err := tryOpen(t, cfg, nil)
		first <- err
	}()
	testkit.Eventually(t, 10*time.Second, "the server creates the slot", func() error {
		var slots int
		err := db.QueryRowContext(t.Context(),
			"SELECT count(*) FROM pg_replication_slots WHERE slot_name=$1 AND confirmed_flush_lsn IS NULL", "s_"+name).Scan(&slots)
		if err != nil || slots != 1 {
			return fmt.Errorf("%d slots, %w", slots, err)
		}
		return nil
	})
	if _, err := tryOpen(t, cfg, nil); !connectors.IsRetriable(err) ||
		!strings.Contains(err.Error(), "still creates slot") {
		t.Errorf("a second task: %v", err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	if err := <-first; err != nil {
		t.Fatal(err)
	}
}

// A new connector with the slot of a running one must not take tables out of their common publication.
func TestSlotOfRunningConnector(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE b (id INT PRIMARY KEY)")
	first := open(t, config(srv, name, "snapshot.mode", "no_data"), nil)
	run("INSERT INTO a VALUES (1)")
	until(t, first, func(s step) bool { return len(s.events) > 0 })
	_, err := tryOpen(t, config(srv, name, "table.include.list", "public.b"), nil)
	if !connectors.IsRetriable(err) || !strings.Contains(err.Error(), "reads slot") {
		t.Errorf("the second connector: %v", err)
	}
	var tables int
	if err := db.QueryRow("SELECT count(*) FROM pg_publication_tables").Scan(&tables); err != nil || tables != 2 {
		t.Errorf("%d published tables, %v", tables, err)
	}
}
