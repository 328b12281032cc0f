package pipeline

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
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

// Label names a member as the pipeline's file does, for use inside a sentence.
func (m Member) Label() string {
	if m.Role == api.RoleStep {
		return fmt.Sprintf("a step of %q", m.Part)
	}
	return fmt.Sprintf("the %s %q", m.Role, m.Part)
}

// subjectOf names a member at the start of a sentence.
func (p *Pipeline) subjectOf(m Member) string {
	switch {
	case m.Role != api.RoleStep:
		return "The " + m.Role
	case m.stepAlias() == aliasFunction:
		return "The function"
	case m.stepAlias() == aliasSelect:
		return "The condition in when"
	}
	label := p.stepLabel(m, "")
	return strings.ToUpper(label[:1]) + label[1:]
}

// messageOf names the member in a problem's message. Its connector knows only tasks and "the step".
func (p *Pipeline) messageOf(m Member, problem health.Problem) string {
	subject, message := p.subjectOf(m), problem.Message
	if problem.Predicate != "" {
		message = subject + " " + problem.Predicate
		if problem.Task > 0 {
			message = fmt.Sprintf("%s (task %d) %s", subject, problem.Task, problem.Predicate)
		}
	}
	if m.Role != api.RoleStep {
		return message
	}
	if before, after, ok := strings.Cut(message, "The step fails on "); ok {
		return before + subject + " fails on " + after
	}
	if problem.Predicate != "" {
		return message
	}
	return subject + ": " + message
}

// functionAdvice returns a further line for the fix of a failed step, or "" if the member runs no
// deployed function. The failed step can also be a mapping in the same connector.
func (p *Pipeline) functionAdvice(m Member) string {
	f, _ := p.hostedBy(m)
	name := f.Own[keyFunction]
	if name == "" {
		return ""
	}
	return "\nIf the function is the cause, see " + shell.Command("millrace function logs", name) +
		", and deploy a corrected version with " + shell.Command("millrace function deploy", name) + " --dir DIR"
}

// Reword returns an error's text from one of the members with the file's names for its keys.
func (p *Pipeline) Reword(m Member, text string) string {
	return newWording(p.Spec, m, func(name string) bool { return slices.Contains(p.Spec.Tables, name) }).rewrite(text)
}
