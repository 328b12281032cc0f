package pipeline

import (
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// newWordings returns the wording of each member. All messages of a status share them, because
// each of thousands of tables can have a problem.
func newWordings(p *Pipeline, reports map[string]Report) map[string]wording {
	tables := sync.OnceValue(func() map[string]bool { return reportedTableSet(reports) })
	wordings := map[string]wording{}
	for _, m := range p.Members {
		wordings[m.Name] = newWording(p.Spec, m, func(name string) bool { return tables()[name] })
	}
	return wordings
}

func reportedTableSet(reports map[string]Report) map[string]bool {
	tables := map[string]bool{}
	for _, report := range reports {
		for _, task := range report.Tasks {
			for _, t := range task.Tables {
				tables[t.Table] = true
			}
		}
	}
	return tables
}

// wordingOf also accepts the zero Member, for a message about the whole pipeline.
func (o observation) wordingOf(m Member) wording {
	if w, ok := o.wordings[m.Name]; ok {
		return w
	}
	return newWording(o.Spec, m, func(string) bool { return false })
}

// tablesQuotingUser returns the tables whose problems quote the user's function or service.
func tablesQuotingUser(problems []health.Problem) map[string]bool {
	tables := map[string]bool{}
	for _, p := range problems {
		if quotesUser(p.Code) {
			tables[p.Table] = true
		}
	}
	return tables
}

// rewriteWarnings returns the warnings of chores in the file's words.
func (o observation) rewriteWarnings(warnings []api.PipelineProblem) (rewritten []api.PipelineProblem) {
	for _, p := range warnings {
		rewritten = append(rewritten, o.wordingOf(o.connectorOf(p.Part)).rewriteProblem(p))
	}
	return rewritten
}

// rewriteProof returns a comparison with its reason in the file's words. The reason can name keys
// of both the source and the sink.
func (o observation) rewriteProof(proof *api.TableProof) *api.TableProof {
	if proof == nil || proof.Reason == "" {
		return proof
	}
	rewritten := *proof
	for _, name := range []string{proof.Source, proof.Sink} {
		rewritten.Reason = o.wordingOf(o.member(name)).rewrite(rewritten.Reason)
	}
	return &rewritten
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
