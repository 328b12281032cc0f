package pipelinetest

import (
	"os"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// This file has the incidents of servers: crashes, restores, losses and refusals.

// whileDown runs statements and then f, while the node is killed.
func (r *incidentRun) whileDown(f func()) {
	r.runStatements(5)
	r.Kill()
	r.runStatements(10)
	f()
	r.start()
}

func (r *incidentRun) restoreSource() {
	restore := r.servers.snapshot()
	lost := r.writeToLose()
	restore()
	r.readTables()
	r.setPassword()
	r.runStatements(5)
	r.recover()
	r.requireCopiedOrSaved(lost)
}

func (r *incidentRun) failOver(losesCommits bool) {
	if !r.servers.promote() {
		return
	}
	var lost []string
	if losesCommits {
		lost = r.writeToLose()
	}
	r.note("the address moves")
	r.servers.moveAddress()
	r.readTables()
	r.runStatements(5)
	r.recover()
	r.requireCopiedOrSaved(lost)
}

// writeToLose delivers statements that the source will lose, and returns a ticket among them.
func (r *incidentRun) writeToLose() (versions []string) {
	r.note("these statements are lost")
	r.runStatements(10)
	ticket := r.ledger.insert(tickets, r.ledger.next())
	r.recover()
	return []string{ticket.version()}
}

func (r *incidentRun) restoreTarget() {
	restore := testkit.DiskSnapshot(r.t, "postgres", targetOption)
	r.runStatements(10)
	r.recover()
	restore()
	r.recover() // no new change shows the loss
}

// loseRecords deletes records that the sink has not read, or their whole topic.
func (r *incidentRun) loseRecords(wholeTopic bool) {
	ctx := r.t.Context()
	p, err := api.NewClient(r.REST).Pipeline(ctx, "copy")
	check(r.t, err)
	topic := "millrace." + p.Connectors[0].Name
	for _, c := range p.Connectors {
		if strings.HasPrefix(c.Name, "copy.db.") {
			output(r.t, r.node.command("connector", "stop", c.Name))
		}
	}
	r.runStatements(15)
	admin, err := kafka.NewAdmin(ctx, kafka.Config{Brokers: []string{r.broker}})
	check(r.t, err)
	defer admin.Close()
	ends, err := admin.CommittedEnds(ctx, topic)
	if check(r.t, err); wholeTopic {
		check(r.t, admin.DeleteTopic(ctx, topic))
	} else {
		check(r.t, admin.DeleteRecords(ctx, topic, map[int32]int64{0: ends[kafka.TopicPartition{Topic: topic}] - 1}))
	}
	output(r.t, r.pipeline("resume", "copy"))
}

func (r *incidentRun) lockCopy() {
	if len(r.tables) == 0 {
		return
	}
	report, err := r.tg.sql.db.BeginTx(r.t.Context(), nil)
	check(r.t, err)
	_, err = report.Exec("LOCK TABLE " + r.tg.sql.quote(pick(r.generator, r.tables...).name))
	check(r.t, err)
	r.runStatements(15)
	time.Sleep(time.Duration(r.IntN(8)) * time.Second)
	check(r.t, report.Rollback())
}

func (r *incidentRun) refuseWrites() {
	for _, mode := range []string{"on", "off"} {
		execute(r.t, r.admin.db, "ALTER DATABASE "+r.tg.sql.name+" SET default_transaction_read_only="+mode)
		execute(r.t, r.admin.db,
			"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname='"+r.tg.sql.name+"'")
		r.runStatements(15)
	}
}

func (r *incidentRun) rotatePassword() {
	r.servers.password = newUserName()
	r.setPassword()
	r.servers.proxy.Down()
	r.servers.proxy.Up()
}

func (r *incidentRun) setPassword() {
	r.servers.setPassword()
	check(r.t, os.WriteFile(r.secret, []byte("password="+r.servers.password), 0o600))
}
