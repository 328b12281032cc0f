package operations

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// missedAnswers has the controller's request for each action that answers a target of events.
var missedAnswers = map[string]control.Request{
	api.SendMissed: control.SendMissed, api.AcceptMissed: control.AcceptMissed,
}

// answerMissed answers the targets of events that have missed changes.
func (s *Operator) answerMissed(
	ctx context.Context, p *stored.Pipeline, in api.Confirmation,
) (*api.ConfirmedCopies, error) {
	out, request := &api.ConfirmedCopies{Action: in.Action}, missedAnswers[in.Action]
	return out, s.live.Request(ctx, p.Spec.Name, request, func(copies *control.Pipeline) ([]control.ID, error) {
		ids := copies.Select(func(id control.ID, c control.Copy) bool {
			return c.Missed.IsOpen() && cmp.Or(in.Target, id.Target) == id.Target
		})
		if len(ids) == 0 {
			return nil, fault.New(fault.Conflict, "No such target has missed changes; see %s",
				shell.Command("millrace pipeline status", p.Spec.Name))
		}
		ids, err := withTables(ids, in.Tables)
		if err == nil && request == control.SendMissed {
			err = checkSending(p, ids)
		}
		for _, id := range ids {
			out.Copies = append(out.Copies, api.ConfirmedCopy{Source: id.Source, Target: id.Target, Table: id.Table})
		}
		return ids, err
	})
}

// checkSending refuses to send rows that would never arrive, and rows for several targets at once:
// the answer that suits a queue may send a customer a mail.
func checkSending(p *stored.Pipeline, ids []control.ID) error {
	d, err := definition.Define(p.Spec)
	if err != nil {
		return definition.RefuseSpec(err)
	}
	target := ids[0].Target
	if slices.ContainsFunc(ids, func(id control.ID) bool { return id.Target != target }) {
		return fault.New(fault.Invalid, "Several targets have missed changes; choose one with --target")
	}
	accept := shell.Command("millrace pipeline missed accept", p.Spec.Name) + " --target " + shell.Word(target)
	if !d.Target(target).Endpoint.Target.Events {
		return fault.New(fault.Conflict, "The source no longer has the rows that target %s has missed. To continue "+
			"without them, run %s", target, accept)
	}
	if d.Target(target).TakesTransactions() {
		return fault.New(fault.Conflict, "Target %s takes whole transactions, and no row can stand for one. Check "+
			"the rows in another way, and run %s", target, accept)
	}
	for _, id := range ids {
		if source := p.End(id.Source); source.Reloads() != connectors.ReloadsAll || source.AsSource().Records {
			return fault.New(fault.Conflict, "Source %s cannot read table %s again. To continue without the changes, "+
				"run %s", id.Source, id.Table, accept)
		}
	}
	return nil
}
