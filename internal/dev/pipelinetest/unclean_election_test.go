package pipelinetest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/brokers"
)

// lossCase is a pipeline that loses the last records of one topic.
type lossCase struct {
	name string
	// topic matches the name of that topic, after the pipeline's name.
	topic          string
	hasSum, events bool
	// isBehind means that the target has not read the lost records.
	isBehind bool

	source *database
	tg     target
	sink   string
}

// A broker that has missed some records becomes their leader. With a restart of the node, only the
// ledger knows where the topics have ended.
func TestUncleanElection(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restarts), func(t *testing.T) {
			r := startOnBrokers(t, brokers.ForTest(t))
			cases := []*lossCase{
				{name: "ahead", topic: `source\.\w+$`},
				{name: "behind", topic: `source\.\w+$`, isBehind: true},
				{name: "step", topic: `source\.step1\.\w+$`, hasSum: true, isBehind: true},
				{name: "state", topic: `source\.step1\.\w+-state$`, hasSum: true},
				{name: "feed", topic: `source\.\w+$`, events: true, isBehind: true},
			}
			for _, c := range cases {
				r.createLossCase(c)
			}
			var topics []string
			for _, c := range cases {
				r.wait(c.name)
				topics = append(topics, r.topicOf(c))
			}
			check(t, r.cluster.BeginLoss(t.Context(), topics...))
			for i, c := range cases {
				r.writeDoomedRows(c, topics[i])
			}
			if restarts {
				r.Kill()
			}
			check(t, r.cluster.CompleteLoss(t.Context(), topics...))
			for _, c := range cases { // The topics grow beyond their former ends.
				execute(t, c.source.db, "INSERT INTO orders SELECT n, 1, n FROM generate_series(100, 300) n")
			}
			if restarts {
				r.start()
			}
			for _, c := range cases {
				r.requireRecovery(c)
			}
		})
	}
}

func (r topicRun) createLossCase(c *lossCase) {
	c.source = postgresDatabase(r.t, "REPLICATION")
	execute(r.t, c.source.db, "CREATE TABLE orders (id int PRIMARY KEY, customer_id int, amount int)")
	execute(r.t, c.source.db, "INSERT INTO orders VALUES (1, 1, 5)")
	url, steps := "kafka:///feed", ""
	if !c.events {
		c.tg = newTarget(r.t, "postgres", c.source)
		url = c.tg.url
	}
	if c.hasSum {
		steps = "{sum: {table: orders, by: [customer_id], columns: [amount], into: totals}}"
	}
	// Without routine comparisons, only a noticed loss leads to a repair.
	r.apply(fmt.Sprintf("{pipeline: %s, sources: [{url: %q}], steps: [%s], targets: [{url: %q}], verify: {every: 24h}}",
		c.name, c.source.url(), steps, url))
	connectors := output(r.t, r.node.command("connector", "list"))
	c.sink = regexp.MustCompile(c.name + `\.target\.\w+`).FindString(string(connectors))
}

func (r topicRun) topicOf(c *lossCase) string {
	for name := range r.topics() {
		if regexp.MustCompile(`[.-]` + c.name + `\.` + c.topic).MatchString(name) {
			return name
		}
	}
	r.t.Fatalf("pipeline %s has no topic %s", c.name, c.topic)
	return ""
}

// writeDoomedRows returns when a topic has committed rows that broker 2 lacks.
func (r topicRun) writeDoomedRows(c *lossCase, topic string) {
	if c.isBehind {
		output(r.t, r.node.command("connector", "stop", c.sink))
		r.await("the stop of the sink", func() bool {
			status, _ := r.node.command("connector", "status", c.sink).CombinedOutput()
			return !strings.Contains(string(status), "RUNNING")
		})
	}
	execute(r.t, c.source.db, "INSERT INTO orders VALUES (2, 1, 7), (3, 2, 424242)")
	if !c.isBehind {
		r.wait(c.name)
		return
	}
	r.await("the rows in "+topic, func() bool {
		records, _ := r.node.command("topic", "tail", topic, "--from-beginning", "--follow=false").CombinedOutput()
		return strings.Contains(string(records), "424242")
	})
}

func (r topicRun) requireRecovery(c *lossCase) {
	r.t.Helper()
	if c.isBehind {
		output(r.t, r.node.command("connector", "resume", c.sink))
	}
	if c.events {
		r.awaitStatus(c.name, "[records-lost]", "unclean leader election", "millrace pipeline reload feed")
		output(r.t, r.pipeline("reload", c.name))
		r.acceptMissed(c.name) // a load has no deletes
		records := output(r.t, r.node.command("topic", "tail", "feed", "--from-beginning", "--follow=false"))
		if !strings.Contains(string(records), "424242") {
			r.t.Error("the reload has not sent the lost row")
		}
		return
	}
	// A wait fails while a connector has failed, but it must never succeed with a wrong copy.
	r.await("the repair of "+c.name, func() bool { return r.pipeline("wait", c.name, "--timeout", "10s").Run() == nil })
	const rows = "SELECT * FROM orders"
	requireTexts(r.t, "the rows of "+c.name, c.tg.sql.texts(r.t, rows), c.source.texts(r.t, rows)...)
	if c.hasSum {
		requireTexts(r.t, "the sums of "+c.name,
			c.tg.sql.texts(r.t, "SELECT customer_id, round(sum_amount) AS total FROM totals"),
			c.source.texts(r.t, "SELECT customer_id, sum(amount) AS total FROM orders GROUP BY customer_id")...)
	}
}
