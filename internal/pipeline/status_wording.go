package pipeline

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func (o observation) wordingOf(m Member) wording { return newWording(o.Spec, m, o.hasTable) }

// hasTable reports whether a task has reported a schema.table.
func (o observation) hasTable(name string) bool {
	for _, report := range o.reports {
		for _, task := range report.Tasks {
			if slices.ContainsFunc(task.Tables, func(t api.TableProgress) bool { return t.Table == name }) {
				return true
			}
		}
	}
	return false
}

// causeOf returns the cause of a table's state in a sink, in the file's words.
func (o observation) causeOf(t api.TableProgress, sink Member) string {
	isQuoted := func(p health.Problem) bool { return p.Table == t.Table && quotesUser(p.Code) }
	if t.Cause == "" || slices.ContainsFunc(o.reports[sink.Name].Problems, isQuoted) {
		return t.Cause
	}
	return o.wordingOf(sink).rewrite(t.Cause)
}

// rewriteWarnings returns the warnings of chores in the file's words.
func (o observation) rewriteWarnings(warnings []api.PipelineProblem) (rewritten []api.PipelineProblem) {
	for _, p := range warnings {
		rewritten = append(rewritten, o.wordingOf(o.connectorOf(p.Part)).rewriteProblem(p))
	}
	return rewritten
}

// rewriteReason returns the reason of a comparison, which can quote the source and the sink, in the
// file's words.
func (o observation) rewriteReason(proof api.TableProof) string {
	if proof.Reason == "" {
		return ""
	}
	return o.wordingOf(o.member(proof.Sink)).rewrite(o.wordingOf(o.member(proof.Source)).rewrite(proof.Reason))
}

// nameStep names the step in a message of its own connector, which knows it only as "the step".
func (p *Pipeline) nameStep(m Member, message string) string {
	label := p.stepLabel(m, "")
	switch m.stepAlias() {
	case aliasFunction:
		label = "the function"
	case aliasSelect:
		label = "the condition in when"
	}
	label = strings.ToUpper(label[:1]) + label[1:]
	if before, after, ok := strings.Cut(message, "The step fails on "); ok {
		return before + label + " fails on " + after
	}
	return label + ": " + message
}

// Reword returns an error's text from one of the members with the file's names for its keys.
func (p *Pipeline) Reword(m Member, text string) string {
	return newWording(p.Spec, m, func(name string) bool { return slices.Contains(p.Spec.Tables, name) }).rewrite(text)
}
