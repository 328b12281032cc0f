package definition

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
)

const (
	perChange, PerTransaction = "change", "transaction"
)

// TakesTransactions reports whether the target's function gets whole transactions.
func (t Target) TakesTransactions() bool { return t.Per == PerTransaction }

// checkPer refuses a target of transactions whose input could not be proved whole.
func (d *Definition) checkPer(path string, t Target) error {
	if err := CheckChoice(path+".per", t.Per, perChange, PerTransaction); err != nil || !t.TakesTransactions() {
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
	for _, s := range d.Sources {
		if s.Endpoint.Source.Records {
			return invalid(path, "source %s is no database, so it has no transactions; remove per", s.Name)
		}
		err = cmp.Or(err, checkLossless(path, "source "+s.Name, s.Config))
	}
	for _, step := range slices.Concat(StepsOf(AnySource, "", d.Spec.Steps), StepsOf(AnySource, t.Name, t.Steps)) {
		if step.Keys[KeyJoinTable]+step.Keys[KeySumTable] != "" {
			return invalid(path, "%s is a join or sum, whose results mix transactions; move it to the steps of the "+
				"targets that need it", step.Label)
		}
		err = cmp.Or(err, checkLossless(path, step.Label, step.Keys))
	}
	return err
}

// checkLossless refuses the keys with which a part could drop or repeat single changes.
func checkLossless(path, part string, c Settings) error {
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
func (t Target) transactionStep(source string, keys Settings) Step {
	keys[transform.Transactions] = "true"
	step := api.PipelineStep{Function: t.Function, OrderBy: t.OrderBy, Config: keys}
	own := StepConfig(source, step)
	step.Tables = t.Tables
	return Step{PipelineStep: step, Keys: own, Alias: AliasFunction}
}
