package pipelinetest

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

// receiverAccount is what the judge knows about the target of events.
type receiverAccount struct {
	*inbox
	url string
	// judged counts the ledger's changes that have had their verdict, and read the requests.
	judged, read int
	// answers counts the recoveries with a question. They take turns in sending and accepting.
	answers int
}

// recover waits for the pipeline, and judges all targets. It only confirms the repairs that delete
// much, and answers for the events and drops that the log or Kafka has lost.
func (r *incidentRun) recover() {
	r.t.Helper()
	var answer string
	r.await("the recovery", func() bool {
		status := r.parsedStatus()
		if hasProblem(status, connectors.CodeRepairUnconfirmed) {
			r.note("confirm")
			_ = r.pipeline("verify", "copy", "--repair").Run() // the wait shows the result
		}
		if hasProblem(status, connectors.CodeChangesMissed) && r.mayLoseEvents {
			if status.State == api.PipelineStreaming {
				r.t.Errorf("a pipeline that has missed events is streaming:\n%s", r.status())
			}
			answer = []string{"send", "accept"}[r.receiver.answers%2]
			r.note("missed " + answer)
			_ = r.pipeline("missed", answer, "copy", "--target", "receiver").Run() // as above
		}
		if slices.ContainsFunc(status.Problems, isLossOfReceiver) && r.mayLoseEvents {
			answer = "reload"
			r.note(answer)
			_ = r.pipeline("reload", "copy").Run() // as above
		}
		for _, p := range status.Problems {
			if p.Code == string(connectors.CodeTableNotCaptured) && r.mayLoseEvents {
				r.note("confirm the drop of " + p.Table)
				_ = r.pipeline("table", "reload", "copy", p.Table).Run() // as above
			}
		}
		return r.pipeline("wait", "copy", "--timeout", "10s").Run() == nil
	})
	r.judgeBoard()
	r.judgeReceiver(answer)
	r.requireEqual("copy", r.servers.database, r.tg)
	if answer == "send" || answer == "accept" {
		r.receiver.answers++
	}
}

func isLossOfReceiver(p api.PipelineProblem) bool {
	return p.Part == "receiver" && p.Code == string(connectors.CodeRecordsLost)
}

func hasProblem(status api.PipelineStatus, code connectors.Code) bool {
	return slices.ContainsFunc(status.Problems, func(p api.PipelineProblem) bool { return p.Code == string(code) })
}

// judgeBoard requires each ticket with its status in the copy behind statusFilter.
func (r *incidentRun) judgeBoard() {
	r.t.Helper()
	source, board := versionsIn(r.t, r.servers.database, tickets), versionsIn(r.t, r.board, tickets)
	r.requireVersions("the board", board, slices.Collect(maps.Keys(source)))
	r.requireVersions("the board has further tickets: the source", source, slices.Collect(maps.Keys(board)))
}

func (r *incidentRun) requireVersions(where string, has map[string]bool, want []string) {
	r.t.Helper()
	lacking := slices.DeleteFunc(slices.Clone(want), func(version string) bool { return has[version] })
	if len(lacking) > 0 {
		r.t.Errorf("%s lacks %d of %d versions, such as %q", where, len(lacking), len(want),
			lacking[:min(len(lacking), 5)])
	}
}

// judgeReceiver requires each change since the last verdict at the receiver, unless the pipeline
// has asked. After the answer send, the present row must stand in for a lost change. Nothing else
// may arrive.
func (r *incidentRun) judgeReceiver(answer string) {
	r.t.Helper()
	got, present := r.takeReceived(), map[string]map[string]bool{}
	isPresent := func(c ledgerChange) bool {
		if present[c.table] == nil {
			present[c.table] = versionsIn(r.t, r.servers.database, c.table)
		}
		return present[c.table][c.version()]
	}
	var lost, unreal []ledgerChange
	missed := 0
	for _, c := range r.ledger.committed[r.receiver.judged:] {
		if got[c] {
			continue
		}
		missed++
		standIn := ledgerChange{c.table, "INSERT", c.id, c.status}
		if answer == "" || answer == "send" && isPresent(c) && !got[standIn] {
			lost = append(lost, c)
		}
	}
	for c := range got {
		isStandIn := answer == "send" && (c.op == "INSERT" && isPresent(c) || c.op == "DELETE" && !isPresent(c))
		if !isStandIn && !slices.Contains(r.ledger.committed, c) {
			unreal = append(unreal, c)
		}
	}
	if len(lost) > 0 {
		r.t.Errorf("after the answer %q, the receiver lacks %d changes: %v", answer, len(lost),
			lost[:min(len(lost), 8)])
	}
	if len(unreal) > 0 {
		r.t.Errorf("the receiver has %d changes that it must not get: %v", len(unreal), unreal[:min(len(unreal), 8)])
	}
	r.t.Logf("the receiver has missed %d of %d changes; answer: %q", missed,
		len(r.ledger.committed)-r.receiver.judged, answer)
	r.receiver.judged = len(r.ledger.committed)
}

// takeReceived returns the changes that the receiver has got since the last call.
func (r *incidentRun) takeReceived() map[ledgerChange]bool {
	got, bodies := map[ledgerChange]bool{}, r.receiver.all()
	for _, body := range bodies[r.receiver.read:] {
		batch, err := parseJSON[[]struct{ Value receivedChange }]([]byte(body))
		check(r.t, err)
		for _, m := range batch {
			c := ledgerChange{table: m.Value.Table, op: m.Value.Type}
			if len(m.Value.Data) == 0 {
				got[c] = true
			}
			for _, values := range m.Value.Data {
				c.id, c.status = textOf(values["id"]), textOf(values["status"])
				if c.op == "UPDATE" && textOf(values["views"]) != "0" {
					c.op = "VIEW"
				}
				got[c] = true
			}
		}
	}
	r.receiver.read = len(bodies)
	return got
}

// savedTickets returns the tables in which a target has saved tickets.
func (r *incidentRun) savedTickets(d *database) (names []string) {
	for _, tbl := range d.tables(r.t) {
		if strings.HasPrefix(tbl.name, tickets+"__saved_") {
			names = append(names, tbl.name)
		}
	}
	return names
}

// requireCopiedOrSaved requires tickets that the source has lost in the copy, or saved beside it.
func (r *incidentRun) requireCopiedOrSaved(versions []string) {
	r.t.Helper()
	has := versionsIn(r.t, r.tg.sql, append(r.savedTickets(r.tg.sql), tickets)...)
	r.requireVersions("the copy with its saved rows", has, versions)
}
