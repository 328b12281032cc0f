package pipelinetest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
)

// This file has the incidents that users cause: edits, reloads, new tables and undos.

func (r *incidentRun) edit() {
	r.runStatements(5)
	r.usesAlias, r.tg.steps = r.IntN(2) == 0, pick(r.generator, []rowStep{addingStep}, []rowStep{filterStep})
	r.note(r.tg.steps[0].mapping)
	if out, err := r.requestEdit(); err != nil {
		r.t.Fatalf("the edit fails: %v\n%s", err, out)
	}
}

// requestEdit applies the file, until saved rows are no obstacle. A copy can save further ones
// after a wait has ended.
func (r *incidentRun) requestEdit() (out string, err error) {
	r.await("an answer to the edit", func() bool {
		r.discardSavedRows()
		out, err = r.applyAnswer(r.file())
		return err == nil || len(r.parsedStatus().SavedRows) == 0
	})
	return out, err
}

// discardSavedRows prepares an edit: the plan refuses a new mask for a table with saved rows.
func (r *incidentRun) discardSavedRows() {
	r.await("the end of the saved rows", func() bool {
		incidents := map[string]bool{}
		for _, saved := range r.parsedStatus().SavedRows {
			incidents[saved.Incident] = true
		}
		for id := range incidents {
			_ = r.pipeline("undo", "copy", "--incident", id, "--discard").Run() // the status shows the result
		}
		return len(incidents) == 0
	})
}

func (r *incidentRun) reloadWhileViewed() {
	r.loadWhileViewed(func() { r.tableRun.command("table", "reload", "copy", tickets) })
}

// loadWhileViewed begins a load, during which tickets get updates that the board's step drops.
func (r *incidentRun) loadWhileViewed(begin func()) {
	r.ledger.whileViewed(func() {
		begin()
		r.wait("copy")
	})
	r.recover() // before a later change can bring a lost ticket back
}

// addTable writes to a table before the source can know it.
func (r *incidentRun) addTable() {
	name := fmt.Sprint(ledgerPrefix, r.ledger.next())
	r.ledger.createTable(name)
	for range 5 {
		r.ledger.insert(name, r.ledger.next())
	}
	r.recover()
	r.ledger.truncate(name)
}

// editInOutage adds or removes a shared filter while the receiver and the history are down.
func (r *incidentRun) editInOutage() {
	r.discardSavedRows() // the history cannot drop them later
	r.duringOutage(r.history.shutOut(r.t), func() {
		before := r.tg.steps
		r.tg.steps = []rowStep{filterStep}
		if len(before) > 0 && before[0].mapping == filterStep.mapping {
			r.tg.steps = nil
		}
		if r.isRefused(r.requestEdit()) {
			r.tg.steps = before
		}
	})
}

// reloadInOutage asks for new connectors and topics while the receiver is down, and the history
// rejects all rows. Its server stays up, so only the waiting changes stand against the request.
func (r *incidentRun) reloadInOutage() {
	execute(r.t, r.history.db, "ALTER TABLE "+tickets+" ADD CONSTRAINT outage CHECK (id < 0) NOT VALID")
	end := func() { execute(r.t, r.history.db, "ALTER TABLE "+tickets+" DROP CONSTRAINT IF EXISTS outage") }
	r.duringOutage(end, func() {
		out, err := r.pipeline("reload", "copy").CombinedOutput()
		r.isRefused(string(out), err)
	})
}

// duringOutage makes a request and kills the node while changes wait in Kafka. The history must get
// each of their versions after the outage, which a load cannot replace.
func (r *incidentRun) duringOutage(end, request func()) {
	r.receiver.setDown(true)
	first := len(r.ledger.committed)
	r.ledger.writeRound()
	last := r.ledger.insert(tickets, r.ledger.next())
	r.awaitInKafka("copy", "status="+last.status)
	request()
	r.restart()
	end()
	r.receiver.setDown(false)
	r.recover()
	var versions []string
	for _, c := range r.ledger.committed[first:] {
		if c.table == tickets {
			versions = append(versions, c.version())
		}
	}
	r.requireVersions("the history", versionsIn(r.t, r.history, tickets), versions)
}

// isRefused reads the answer to a request in an outage. Any other failure ends the test.
func (r *incidentRun) isRefused(out string, err error) bool {
	r.t.Helper()
	if err != nil && !strings.Contains(strings.Join(strings.Fields(out), " "), "still wait in Kafka") {
		r.t.Fatalf("the request fails, but not for the waiting changes: %v\n%s", err, out)
	}
	r.t.Logf("refused: %t", err != nil)
	return err != nil
}

// undo takes back the repair after a lost log, when half of its rows have had a newer change.
func (r *incidentRun) undo() {
	const deleted, reinserted, updated, updatedAgain = firstTickets - 1, firstTickets - 2, firstTickets - 3,
		firstTickets - 4
	earlier := r.savedTickets(r.tg.sql)
	r.whileDown(func() {
		r.ledger.remove(deleted)
		r.ledger.remove(reinserted)
		r.ledger.setStatus(updated)
		r.ledger.setStatus(updatedAgain)
		r.dropLog(r.servers.admin)
	})
	r.recover()
	r.requireCopiedOrSaved([]string{
		fmt.Sprint(deleted, " 0"), fmt.Sprint(reinserted, " 0"), fmt.Sprint(updated, " 0"),
		fmt.Sprint(updatedAgain, " 0"),
	})
	newer := []string{r.ledger.insert(tickets, reinserted).version(), r.ledger.setStatus(updatedAgain).version()}
	r.recover()

	var incident string
	r.await("the saved tickets", func() bool {
		all := r.parsedStatus().SavedRows
		at := slices.IndexFunc(all, func(s api.SavedRows) bool {
			name := strings.TrimPrefix(s.SavedIn, "public.")
			return s.Target == "db" && strings.HasSuffix(s.Table, tickets) && !slices.Contains(earlier, name)
		})
		if at >= 0 {
			incident = all[at].Incident
		}
		return at >= 0
	})
	r.tableRun.command("undo", "copy", tickets, "--target", "db", "--incident", incident)
	r.requireVersions("the copy after the undo", versionsIn(r.t, r.tg.sql, tickets),
		append(newer, fmt.Sprint(deleted, " 0"), fmt.Sprint(updated, " 0")))
	r.tableRun.command("table", "reload", "copy", tickets) // gives up the kept rows
}
