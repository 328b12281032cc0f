package status

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/rewind"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// ReplayTarget returns a target's sink, or the reason why it cannot have a replay.
func (o Observation) ReplayTarget(name string) (stored.Member, error) {
	sinks := o.With(api.RoleTarget)
	var names []string
	for _, m := range sinks {
		names = append(names, m.Part)
	}
	at := slices.Index(names, name)
	if at < 0 {
		return stored.Member{}, fault.New(fault.NotFound, "Pipeline %s has no target %q; it has %s",
			o.Spec.Name, name, definition.Enumerate(names))
	}
	var reason string
	sink := sinks[at]
	switch senders := o.Senders(sink); {
	case !sink.AsTarget().Events:
		reason = "it keeps a copy, in which old changes would replace newer rows. To correct a table, use " +
			shell.Command("millrace pipeline table reload", o.Spec.Name, "TABLE")
	case !sink.CanReplay():
		reason = sink.AsTarget().NoReplay
	case slices.ContainsFunc(senders, func(m stored.Member) bool { return definition.KeepsState(m.Config) }):
		reason = "its function keeps state, which would count each change twice"
	case slices.ContainsFunc(senders, o.IsStranded):
		reason = "Kafka has deleted changes that it has not got; see millrace pipeline status"
	default:
		return sink, nil
	}
	return sink, fault.New(fault.Conflict, "Target %s cannot have a replay: %s", name, reason)
}

// showReplays adds the running replays to a status. Their targets are not up to date.
func showReplays(p *stored.Pipeline, status *api.PipelineStatus) {
	for _, r := range p.Replays() {
		shown := r.Replay
		shown.Target, shown.Notes = p.Member(r.Sink).Part, nil
		status.Replays = append(status.Replays, shown)
		status.Notes = append(status.Notes, fmt.Sprintf("Target %s gets a replay of its changes since %s. Its new "+
			"changes follow afterwards.", shown.Target, rewind.FormatTime(r.SinceUnixMS)))
		if r.Amount != "" {
			status.Notes[len(status.Notes)-1] += " The replay has " + r.Amount + "."
		}
		for i, t := range status.Tables {
			if t.Target == shown.Target && t.State == api.TableStreaming {
				status.Tables[i].State = api.TableCatchingUp
			}
		}
		if status.State == api.PipelineStreaming {
			status.State = api.PipelineLoading
		}
	}
}
