package pipelinetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// ledgerPrefix marks the tables that the generator leaves alone.
	ledgerPrefix = "ledger_"
	tickets      = ledgerPrefix + "tickets"
	// clicks has no key, and on PostgreSQL no replica identity.
	clicks = ledgerPrefix + "clicks"

	// The first tickets form three blocks: for views, for new statuses, and for deletes.
	ticketBlock  = 1000
	firstTickets = 3 * ticketBlock

	// statusFilter drops the updates that only count a view.
	statusFilter = `op != "update" || "status" in changed`
)

// ledgerChange is a change of a ledger's table. A truncation has neither id nor status.
type ledgerChange struct{ table, op, id, status string }

// version names a row with its status.
func (c ledgerChange) version() string { return c.id + " " + c.status }

// ledger writes changes that a test can recognize at a receiver, and lists them. No id or status is
// given twice, so the list stays valid when the source is restored.
type ledger struct {
	t      *testing.T
	source *database
	// committed has the changes after the first rows that pass statusFilter.
	committed      []ledgerChange
	serial, rounds int
}

func newLedger(t *testing.T, source *database) *ledger {
	l := &ledger{t: t, source: source, serial: firstTickets}
	l.createTable(tickets)
	execute(t, source.db, "CREATE TABLE "+clicks+" (id int, part int DEFAULT 0, status int DEFAULT 0)")
	var rows []string
	for id := range firstTickets {
		rows = append(rows, fmt.Sprintf("(%d)", id))
	}
	execute(t, source.db, "INSERT INTO "+tickets+" (id) VALUES "+strings.Join(rows, ","))
	return l
}

func (l *ledger) createTable(name string) {
	statement := "CREATE TABLE " + name + " (id int PRIMARY KEY, part int DEFAULT 0, status int DEFAULT 0, " +
		"views int DEFAULT 0)"
	if l.source.isPostgres() {
		statement += "; ALTER TABLE " + name + " REPLICA IDENTITY FULL"
	}
	execute(l.t, l.source.db, statement)
}

func (l *ledger) commit(c ledgerChange, statement string) ledgerChange {
	execute(l.t, l.source.db, statement)
	l.committed = append(l.committed, c)
	return c
}

func (l *ledger) next() int {
	l.serial++
	return l.serial
}

func (l *ledger) insert(table string, id int) ledgerChange {
	status := l.next()
	return l.commit(ledgerChange{table, "INSERT", fmt.Sprint(id), fmt.Sprint(status)},
		fmt.Sprintf("INSERT INTO %s (id, status) VALUES (%d, %d)", table, id, status))
}

// setStatus resets the views, so that an update with views is one that statusFilter must drop.
func (l *ledger) setStatus(id int) ledgerChange {
	status := l.next()
	return l.commit(ledgerChange{tickets, "UPDATE", fmt.Sprint(id), fmt.Sprint(status)},
		fmt.Sprintf("UPDATE %s SET status = %d, views = 0 WHERE id = %d", tickets, status, id))
}

// remove deletes a ticket that still has its first status.
func (l *ledger) remove(id int) {
	l.commit(ledgerChange{tickets, "DELETE", fmt.Sprint(id), "0"},
		fmt.Sprintf("DELETE FROM %s WHERE id = %d", tickets, id))
}

func (l *ledger) truncate(table string) {
	l.commit(ledgerChange{table: table, op: "TRUNCATE"}, "TRUNCATE "+table)
}

// writeRound commits a change of each kind, and a version of a ticket that no load can find.
func (l *ledger) writeRound() {
	l.rounds++
	id := l.next()
	l.insert(tickets, id)
	l.setStatus(id)
	l.setStatus(ticketBlock + l.rounds)
	l.remove(2*ticketBlock + l.rounds)
	execute(l.t, l.source.db, fmt.Sprintf("UPDATE %s SET views = views + 1 WHERE id = %d", tickets, l.rounds))
	l.insert(clicks, l.next())
}

// whileViewed runs f while the views of all tickets keep changing.
func (l *ledger) whileViewed(f func()) {
	conn, err := l.source.db.Conn(l.t.Context())
	check(l.t, err)
	defer conn.Close()
	ctx, stop := context.WithCancel(l.t.Context())
	var application sync.WaitGroup
	defer application.Wait()
	defer stop()
	application.Go(func() {
		for pace := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-pace {
			id := rand.N(firstTickets)
			// A cancelled statement could still commit after the return.
			_, err := conn.ExecContext(context.WithoutCancel(ctx),
				fmt.Sprintf("UPDATE %s SET views = views + 1 WHERE id IN (%d, %d)", tickets, id, firstTickets-id))
			if err != nil {
				l.t.Errorf("a view fails: %v", err)
				return
			}
		}
	})
	f()
}

// versionsIn returns the ledgerChange.version of each row in some tables.
func versionsIn(t *testing.T, d *database, tables ...string) map[string]bool {
	versions := map[string]bool{}
	for _, table := range tables {
		found, err := d.query("SELECT id, status FROM " + d.quote(table))
		check(t, err)
		for _, r := range found.rows {
			versions[textOf(r["id"])+" "+textOf(r["status"])] = true
		}
	}
	return versions
}
