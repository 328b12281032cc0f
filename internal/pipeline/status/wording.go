package status

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/wording"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// NewWordings returns the wording of each member. All messages of a status share them, because
// each of thousands of tables can have a problem.
func NewWordings(p *stored.Pipeline) map[string]wording.Wording {
	wordings := map[string]wording.Wording{}
	for _, m := range p.Members {
		wordings[m.Name] = wording.NewWording(p.Spec, m)
	}
	return wordings
}

// wordingOf also accepts the zero Member, for a message about the whole pipeline.
func (o Observation) wordingOf(m stored.Member) wording.Wording {
	if w, ok := o.Wordings[m.Name]; ok {
		return w
	}
	return wording.NewWording(o.Spec, m)
}

// SubjectOf names a member at the start of a sentence.
func SubjectOf(p *stored.Pipeline, m stored.Member) string {
	switch {
	case m.Role != api.RoleStep:
		return "The " + m.Role
	case m.StepAlias() == definition.AliasFunction:
		return "The function"
	case m.StepAlias() == definition.AliasSelect:
		return "The condition in when"
	}
	label := p.StepLabel(m, "")
	return strings.ToUpper(label[:1]) + label[1:]
}

// messageOf names the member in a problem's message. Its connector knows only tasks and "the step".
func messageOf(p *stored.Pipeline, m stored.Member, problem health.Problem) string {
	subject := SubjectOf(p, m)
	switch {
	case problem.Predicate != "" && problem.Task > 0:
		return fmt.Sprintf("%s (task %d) %s", subject, problem.Task, problem.Predicate)
	case problem.Predicate != "":
		return subject + " " + problem.Predicate
	case m.Role == api.RoleStep && !namesItsStep(problem):
		return subject + ": " + problem.Message
	}
	return problem.Message
}

// namesItsStep reports whether a problem is about changes that wait for a step. Its message names the step.
func namesItsStep(problem health.Problem) bool {
	waits := contracts.WaitsForStep(problem.Code) || problem.Code == connectors.CodeRowsParked
	return problem.Kind == health.Finding && waits
}

// functionAdvice returns a further line for the fix of a failed step, or "" if the member runs no
// deployed function. The failed step can also be a mapping in the same connector.
func functionAdvice(p *stored.Pipeline, m stored.Member) string {
	f, _ := HostedBy(p, m)
	name := f.Own[definition.KeyFunction]
	if name == "" {
		return ""
	}
	return "\nIf the function is the cause, see " + shell.Command("millrace function logs", name) +
		", and deploy a corrected version with " + shell.Command("millrace function deploy", name) + " --dir DIR"
}
