package planning

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// describeTime bounds the plan's wait for the start of a function.
const describeTime = 10 * time.Second

// checkTransactions checks the function targets that are new, or have another function or per.
func (s *Planner) checkTransactions(ctx context.Context, p *planRun) {
	for _, t := range p.Targets {
		isKnown := p.Old != nil && slices.ContainsFunc(p.Old.Spec.Targets, func(old api.PipelineTarget) bool {
			return old.Function == t.Function && old.Per == t.Per
		})
		if t.Function == "" || isKnown {
			continue
		}
		s.checkFunctionKind(ctx, p, t)
		if t.TakesTransactions() && len(p.Spec.Steps) > 0 {
			p.note(t.Name, "If a step fails or queues on one of the target's tables, all of these tables wait with it, "+
				"also with on_error: suspend-row, and also for other targets. That keeps their transactions whole.")
		}
	}
}

// checkFunctionKind compares a target's per with its handler. If no worker can tell that, the
// task does.
func (s *Planner) checkFunctionKind(ctx context.Context, p *planRun, t definition.Target) {
	if s.TakesTransactions == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, describeTime)
	defer cancel()
	steps := t.AllSteps(definition.AnySource)
	takes, err := s.TakesTransactions(ctx, steps[len(steps)-1].Keys)
	if err != nil || takes == t.TakesTransactions() {
		return
	}
	f := connectors.Finding{
		Code: connectors.CodeInvalidConfig, Message: fmt.Sprintf("Function %s handles whole transactions.", t.Function),
		Fix: "Add per: transaction to the target.",
	}
	if !takes {
		f.Message = fmt.Sprintf("The target has per: transaction, but function %s handles single changes.", t.Function)
		f.Fix = "Remove per, or deploy a handler of transactions: OnTransaction, @on_transaction or onTransaction."
	}
	p.add(api.SeverityError, t.Name, f)
}
