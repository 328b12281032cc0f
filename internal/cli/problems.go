package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// healthOf returns the problems of a connector, or of all connectors if name is empty.
func (c *client) healthOf(ctx context.Context, name string) ([]health.Problem, error) {
	var out health.Report
	err := c.api().Do(ctx, http.MethodGet, health.Path+"?connector="+url.QueryEscape(name), nil, &out)
	return out.Problems, err
}

// examineConnectors returns the problems of all connectors, and the dead letters that wait for a replay.
func (c *client) examineConnectors(ctx context.Context) (list []codedFinding) {
	problems, err := c.healthOf(ctx, "")
	if err != nil {
		message := fmt.Sprintf("Cannot read the states of the connectors: %v", err)
		return []codedFinding{{finding{minor, "connectors", message, "Try again."}, connectors.CodeCheckFailed}}
	}
	list, inPipeline := c.examineMissedChanges(ctx)
	for _, p := range problems {
		if p.Code != connectors.CodeChangesMissed || !inPipeline[p.Connector] {
			list = append(list, codedFinding{finding{p.Severity, "connector " + p.Connector, p.Message, p.Fix}, p.Code})
		}
	}
	// A task forgets its count of rejected records when it restarts, but their dead letters stay.
	queues, _ := c.api().DeadLetters(ctx) // examineBrokers reports brokers that do not answer
	for _, q := range queues {
		if q.Records > 0 {
			list = append(list, codedFinding{finding{
				minor, "topic " + q.Topic,
				fmt.Sprintf("%d dead letters of %s have not been replayed.", q.Records, strings.Join(q.Connectors, ", ")),
				"See " + shell.Command("millrace dlq show", q.Topic) + ", fix the cause, and replay them.",
			}, connectors.CodeRecordsRejected})
		}
	}
	return list
}

// examineMissedChanges returns the open questions about missed changes, and the connectors of all
// pipelines. A sink keeps reporting a loss, because only its pipeline knows the answer.
func (c *client) examineMissedChanges(ctx context.Context) (list []codedFinding, inPipeline map[string]bool) {
	all, err := c.api().Pipelines(ctx)
	if err != nil { // the sinks' own reports then stay
		return nil, nil
	}
	inPipeline = map[string]bool{}
	for _, summary := range all.Pipelines {
		name, status := summary.Pipeline.Spec.Name, &api.PipelineStatus{}
		if summary.Problems > 0 {
			if status, err = c.api().PipelineStatus(ctx, name); err != nil {
				continue
			}
		}
		for _, member := range summary.Pipeline.Connectors {
			inPipeline[member.Name] = true
		}
		for _, p := range status.Problems {
			if code := connectors.Code(p.Code); code == connectors.CodeChangesMissed {
				list = append(list, codedFinding{finding{minor, "pipeline " + name, p.Message, p.Fix}, code})
			}
		}
	}
	return list, inPipeline
}

// showDataProblems prints why the output of running tasks is incomplete. It removes the findings
// from the tasks' notices, which end with them.
func showDataProblems(w io.Writer, problems []health.Problem, p *api.Progress) {
	for _, x := range problems {
		if !x.LosesData() {
			continue
		}
		say(w, "%s: %s%s\n  fix: %s\n", x.Severity, lines(x.Message, "  "), codeTag(string(x.Code)), lines(x.Fix, "    "))
		for _, t := range p.Tasks {
			if x.Kind == health.Finding && t.Detail[notice] != "" {
				t.Detail[notice] = strings.Join(t.Notices, "; ")
			}
		}
	}
}

// codeTag returns the end of a problem's line, which names its code.
func codeTag(code string) string {
	if code == "" {
		return ""
	}
	return " [" + code + "]"
}

// warningsOf summarizes the problems of a connector that its tasks' states do not show.
func warningsOf(problems []health.Problem, name string) string {
	var kinds []string
	for _, p := range problems {
		label := map[string]string{
			health.Stalled: ", STALLED", health.Finding: ", has findings", health.Rejected: ", has rejected records",
		}[p.Kind]
		if p.Connector == name && !slices.Contains(kinds, label) {
			kinds = append(kinds, label)
		}
	}
	return strings.Join(kinds, "")
}
