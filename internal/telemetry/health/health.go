package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Path is the REST endpoint that answers with a Report.
const Path = "/millrace/v1/problems"

// Report lists problems by connector, the most severe kind first.
type Report struct {
	Problems []Problem `json:"problems"`
}

// The kinds of problems.
const (
	Failed     = "failed"
	Stalled    = "stalled"
	Unassigned = "unassigned"
	Finding    = "finding"
	Rejected   = "rejected"
	Retrying   = "retrying"
)

var bySeverity = []string{Failed, Stalled, Unassigned, Finding, Rejected, Retrying}

// The severities. After an error, records have stopped moving. After a warning, they move, but the
// output may be incomplete or late.
const (
	Error   = "error"
	Warning = "warning"
)

// Problem is a reason why a connector is not healthy.
type Problem struct {
	// ByLeader is true for a finding of the leader, such as a comparison's, and false for a task's own.
	ByLeader bool `json:"-"`
	// Predicate is Message without its subject, if that is the task or connector. A pipeline has other
	// names for them.
	Predicate string `json:"-"`
	// Mentions has the config keys that Message and Fix name.
	Mentions configdef.Mentions `json:"-"`

	Connector string `json:"connector"`
	// Task is -1 for a problem of the connector itself.
	Task     int32  `json:"task"`
	Kind     string `json:"kind" enum:"failed,stalled,unassigned,finding,rejected,retrying"`
	Severity string `json:"severity" enum:"error,warning"`
	// Code is the kind of problem; see docs/reference/findings.md. Connectors may give none.
	Code connectors.Code `json:"code,omitempty"`
	// Action is the part of Fix that a command of Millrace does.
	Action connectors.Action `json:"action,omitempty"`
	// Table is the affected table of a finding. It is empty if all tables are affected.
	Table   string `json:"table,omitempty"`
	Message string `json:"message"`
	Fix     string `json:"fix"`
}

// LosesData reports whether the problem leaves the output incomplete or wrong, although the task runs.
func (p Problem) LosesData() bool { return p.Kind == Finding || p.Kind == Rejected }

// Connector is the input of Judge.
type Connector struct {
	Name string
	// Pipeline is the name of its pipeline, if it has one.
	Pipeline string
	// Stopped is true if the user has stopped the connector.
	Stopped bool
	// Tolerates is true with errors.tolerance=all.
	Tolerates bool
	// Unplaceable says why no worker can run the connector. It is empty if one can.
	Unplaceable string
	Units       []Unit
	// Findings come from outside the tasks, such as the comparison of a pipeline's tables. They count for task 0.
	Findings []Problem
}

// Unit is a task, or with Task -1 the connector's planning unit.
type Unit struct {
	Task int32
	// State is one of Kafka Connect's states.
	State string
	// Status is nil if no live worker has reported one.
	Status *clusterv1.UnitStatus
}

// Judge returns the problems of a connector, the most severe kind first.
func Judge(c Connector) (list []Problem) {
	if c.Stopped {
		return nil
	}
	// Each task of a pipeline's sink reports the findings of all copies.
	finders := map[Problem]int32{}
	for _, u := range c.Units {
		for _, p := range slices.Concat(c.judgeState(u), c.judgeOutput(u)) {
			if task, isKnown := finders[p]; isKnown && task != u.Task {
				continue
			}
			if p.Kind == Finding && c.Pipeline != "" {
				finders[p] = u.Task
			}
			p.Connector, p.Task = c.Name, u.Task
			list = append(list, p)
		}
	}
	for _, p := range c.Findings {
		p.Connector, p.Kind, p.Severity = c.Name, Finding, Warning
		list = append(list, p)
	}
	slices.SortStableFunc(list, func(a, b Problem) int {
		return cmp.Compare(slices.Index(bySeverity, a.Kind), slices.Index(bySeverity, b.Kind))
	})
	return list
}

func (c Connector) advisor() Advisor { return Advisor{Connector: c.Name, Pipeline: c.Pipeline} }

func (u Unit) subject() string {
	if u.Task < 0 {
		return "The connector"
	}
	return fmt.Sprint("Task ", u.Task)
}

// The waits of a task whose names do not fit into a sentence. REST shows these values.
const (
	WaitOpen  = "connector open"
	WaitClose = "connector close"
)

// DescribeWait returns the cause of a task's wait, as part of a sentence about that task.
func DescribeWait(wait string) string {
	switch wait {
	case WaitOpen:
		return "its start"
	case WaitClose:
		return "its shutdown"
	}
	return wait
}

// judgeState returns the reason why a unit does not move records, if there is one.
func (c Connector) judgeState(u Unit) []Problem {
	progress := u.Status.GetProgress()
	var p Problem
	switch {
	case u.State == "FAILED", u.State == "RESTARTING" && u.Status.GetTrace() != "":
		p = Problem{Kind: Failed, Severity: Error, Message: "has failed: " + fault.Gist(u.Status.GetTrace())}
		p.Mentions = MentionsOf(u.Status.GetMentions())
		p.Code = cmp.Or(connectors.Code(u.Status.GetCode()), connectors.CodeTaskFailed)
		p.Action = connectors.Action(u.Status.GetAction())
		p.Fix = c.advisor().Failure(p.Action)
	case u.State == "UNASSIGNED" && c.Unplaceable != "":
		p = Problem{Kind: Unassigned, Code: connectors.CodeTaskUnassigned, Severity: Error}
		p.Message = "cannot run: " + c.Unplaceable
		p.Fix = "Start such a worker, or change the connector's config."
		if c.Pipeline != "" {
			p.Fix = "Start such a worker, or change the pipeline's file and run millrace apply."
		}
	case u.State == "UNASSIGNED":
		p = Problem{Kind: Unassigned, Code: connectors.CodeTaskUnassigned, Severity: Warning, Message: "runs on no worker."}
		p.Fix = "This is normal for a few seconds after a change. If it lasts, see millrace cluster status."
	case u.State == "RUNNING" && progress.GetStall() != nil:
		p = Problem{Kind: Stalled, Code: connectors.CodeTaskStalled, Severity: Error}
		p.Message = "is stalled: it waits for " + DescribeWait(progress.Stall.WaitsFor) + "."
		if cause := fault.Gist(progress.Retrying); cause != "" {
			p.Message += " It retries after this error: " + cause
			p.Mentions = MentionsOf(progress.RetryingMentions)
		}
		p.Fix = "Check that system for outages, locks and overload; see " + c.advisor().LogsCommand()
	case progress.GetRetrying() != "":
		p = Problem{Kind: Retrying, Code: connectors.CodeTaskRetrying, Severity: Warning}
		p.Message = "retries an operation: " + fault.Gist(progress.Retrying)
		p.Mentions = MentionsOf(progress.RetryingMentions)
		p.Fix = "Fix the cause; the task continues by itself."
		if c.Pipeline != "" {
			p.Fix = "Fix the cause; the pipeline continues by itself."
		}
	default:
		return nil
	}
	p.Predicate, p.Message = p.Message, u.subject()+" "+p.Message
	return []Problem{p}
}

// judgeOutput returns the reasons why a unit's output is incomplete or wrong.
func (c Connector) judgeOutput(u Unit) (list []Problem) {
	progress := u.Status.GetProgress()
	for _, f := range progress.GetFindings() {
		list = append(list, Problem{
			Kind: Finding, Severity: Warning, Code: connectors.Code(f.Code), Action: connectors.Action(f.Action),
			Table: f.Table, Message: f.Message, Fix: f.Fix, Mentions: MentionsOf(f.Mentions),
		})
	}
	const clears = " A restart of the task resets this count."
	rejected := Problem{Kind: Rejected, Code: connectors.CodeRecordsRejected, Severity: Warning}
	switch {
	case progress.GetDeadLetters() > 0:
		rejected.Predicate = fmt.Sprintf("has rejected %d records since it started, and sent them to the dead letter queue.",
			progress.DeadLetters)
		rejected.Fix = "See " + c.advisor().command("dlq show") + ", fix the cause, and replay the records." + clears
	case c.Tolerates && progress.GetRecordErrors() > 0:
		rejected.Predicate = fmt.Sprintf("has rejected and dropped %d records since it started (errors.tolerance=all).",
			progress.RecordErrors)
		rejected.Fix = rejected.Mentions.Sprintf("Set %s to keep such records, or %s=true to log the causes.%s",
			configdef.Ref("errors.deadletterqueue.topic.name"), configdef.Ref("errors.log.enable"), clears)
	default:
		return list
	}
	rejected.Message = u.subject() + " " + rejected.Predicate
	if c.advisor().Pipeline != "" { // a replay would overwrite newer changes
		rejected.Fix = rejected.Mentions.Sprintf("Correct the cause or the records at the source, and remove %s from "+
			"the pipeline's file. millrace apply then loads the tables again.", configdef.Ref("errors.tolerance"))
	}
	return append(list, rejected)
}
