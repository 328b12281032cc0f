package transform

import (
	"cmp"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// noteEffect adds a change's result to the function's effects. stale has the deletes that follow
// from it.
func (c *changeCall) noteEffect(m *kafka.Fetched, p pending, r *transformv1.ChangeResult, stale []change.Output) {
	if c.effects == nil {
		return
	}
	mark, isSample := tableevent.Value(m.Headers, tableevent.SampleMark)
	if kind := string(mark); kind == tableevent.SampleOfLoad || kind == tableevent.SampleOfNarrowLoad {
		c.effects.NoteLoad(p.Change, kind == tableevent.SampleOfLoad)
	}
	if !isFinal(r) {
		return
	}
	origin := c.batch.Changes[p.sent].Origin
	call := change.Call{
		Change: p.Change, Results: c.noted[:0], IsSample: isSample, IsLoaded: origin != tableevent.OriginLog,
		IsRepeated: c.options.State && origin == tableevent.OriginReload,
	}
	for _, x := range r.Changes {
		result := change.Result{Op: x.Op, Table: cmp.Or(x.Table, p.Table.Name), Key: x.Key, Row: x.Row}
		call.Results, call.Rerouted = append(call.Results, result), call.Rerouted || x.Topic != ""
	}
	for i := 0; i < len(stale) && len(r.Changes) == 0; i++ { // the copy then lacks the row, and is not behind
		call.Results = append(call.Results, stale[i].Result)
	}
	c.noted = call.Results
	c.effects.Note(call)
}
