package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
)

const (
	perChange, perTransaction = "change", "transaction"
	// describeTime bounds the plan's wait for the start of a function.
	describeTime = 10 * time.Second
)

func (t target) takesTransactions() bool { return t.Per == perTransaction }

func (m Member) takesTransactions() bool {
	return m.Config[transformsKey+"."+aliasFunction+"."+transform.Transactions] != ""
}

// checkPer refuses a target of transactions whose input could not be proved whole.
func (d *definition) checkPer(path string, t target) error {
	if err := checkChoice(path+".per", t.Per, perChange, perTransaction); err != nil || !t.takesTransactions() {
		return err
	}
	if t.Function == "" {
		return invalid(path+".per", "only a function can take whole transactions")
	}
	if slices.ContainsFunc(t.Origins, func(origin string) bool { return origin != tableevent.OriginLog }) {
		return invalid(path+".origins", "loaded rows belong to no transaction; remove origins or per")
	}
	path += ".per"
	err := checkLossless(path, "the target", t.Config)
	for _, s := range d.sources {
		if s.endpoint.Source.Records {
			return invalid(path, "source %s is no database, so it has no transactions; remove per", s.Name)
		}
		err = cmp.Or(err, checkLossless(path, "source "+s.Name, s.Config))
	}
	for _, step := range slices.Concat(stepsOf(anySource, "", d.spec.Steps), stepsOf(anySource, t.Name, t.Steps)) {
		if step.Keys[keyJoinTable]+step.Keys[keySumTable] != "" {
			return invalid(path, "%s is a join or sum, whose results mix transactions; move it to the steps of the "+
				"targets that need it", step.Label)
		}
		err = cmp.Or(err, checkLossless(path, step.Label, step.Keys))
	}
	return err
}

// checkLossless refuses the keys with which a part could drop or repeat single changes.
func checkLossless(path, part string, c settings) error {
	for _, pair := range [][2]string{{config.ErrorsTolerance, "all"}, {config.ExactlyOnce, "disabled"}} {
		if strings.EqualFold(strings.TrimSpace(c[pair[0]]), pair[1]) {
			return invalid(path, "%s has %s=%s, which can tear transactions; remove that key from its config",
				part, pair[0], pair[1])
		}
	}
	return nil
}

// transactionStep returns the last step of a target of transactions. keys are the function's own. The
// sink selects the tables, and parks transactions itself.
func (t target) transactionStep(source string, keys settings) Step {
	keys[transform.Transactions] = "true"
	step := api.PipelineStep{Function: t.Function, OrderBy: t.OrderBy, Config: keys}
	own := stepConfig(source, step)
	step.Tables = t.Tables
	return Step{PipelineStep: step, Keys: own, alias: aliasFunction}
}

// addTransactionKeys tells the members before a target of transactions which tables must stay together.
func (x *expansion) addTransactionKeys() {
	for _, t := range x.targets {
		if !t.takesTransactions() {
			continue
		}
		for _, m := range x.members {
			isBefore := m.Role != api.RoleTarget && (m.Part == t.Name || slices.Contains(x.sourceNames(), m.Part))
			if isBefore {
				tables := m.Config[config.StreamWholeTables] + "|" + cmp.Or(anyOf(t.Tables...), "(?s:.*)")
				m.Config[config.StreamWholeTables] = strings.TrimPrefix(tables, "|")
			} else if m.Part == t.Name && t.OnError == onErrorPark {
				m.Config[config.ParkRows] = "true"
			}
		}
	}
}

// wholeTables returns the patterns of the tables whose transactions a sink takes, or nil.
func (p *Pipeline) wholeTables(sink string) []string {
	for _, t := range p.Spec.Targets {
		if t.Per != perTransaction || nameOf(t) != p.member(sink).Part {
			continue
		}
		if len(t.Tables) == 0 {
			return allTables
		}
		return t.Tables
	}
	return nil
}

// widensTransactions reports whether an edit lets a sink take the transactions of further tables.
// The earlier records of these tables have no marks of missing changes.
func widensTransactions(old, next *Pipeline, sink string) bool {
	before := old.wholeTables(sink)
	isNew := func(pattern string) bool { return !slices.Contains(before, pattern) }
	return isNew("*") && slices.ContainsFunc(next.wholeTables(sink), isNew)
}

// checkTransactions checks the function targets that are new, or have another function or per.
func (s *Service) checkTransactions(ctx context.Context, p *planner) {
	for _, t := range p.targets {
		isKnown := p.old != nil && slices.ContainsFunc(p.old.Spec.Targets, func(old api.PipelineTarget) bool {
			return old.Function == t.Function && old.Per == t.Per
		})
		if t.Function == "" || isKnown {
			continue
		}
		s.checkFunctionKind(ctx, p, t)
		if t.takesTransactions() && len(p.spec.Steps) > 0 {
			p.note(t.Name, "If a step fails or queues on one of the target's tables, all of these tables wait with it, "+
				"also with on_error: park, and also for other targets. That keeps their transactions whole.")
		}
	}
}

// checkFunctionKind compares a target's per with its handler. If no worker can tell that, the
// task does.
func (s *Service) checkFunctionKind(ctx context.Context, p *planner, t target) {
	if s.TakesTransactions == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, describeTime)
	defer cancel()
	steps := t.allSteps(anySource)
	takes, err := s.TakesTransactions(ctx, steps[len(steps)-1].Keys)
	if err != nil || takes == t.takesTransactions() {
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

// transactionNotes returns the notices about the transactions that functions have not got.
func (o observation) transactionNotes() (notes []string) {
	for _, m := range o.Members {
		if !m.takesTransactions() {
			continue
		}
		var polled []string
		for _, source := range o.With(api.RoleSource) {
			polled = append(polled, marked(o.reports[source.Name].Tasks, connectors.MarkPolled)...)
		}
		polled = slices.DeleteFunc(polled, func(table string) bool { return !o.delivers(m.Part, table) })
		if len(polled) > 0 {
			notes = append(notes, fmt.Sprintf("%s: The source's log lacks the changes of %s, so no transaction has "+
				"them. Make each a logged table with a primary key that is not deferrable, or narrow the target's tables.",
				m.Part, enumerate(polled)))
		}
		for _, task := range o.reports[m.Name].Tasks {
			for _, notice := range task.Notices {
				notes = append(notes, m.Part+": "+notice+".")
			}
		}
	}
	return notes
}
