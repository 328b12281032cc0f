package transform

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// appendOutputs converts the changes that a handler has returned for a change.
func appendOutputs(dst []change.Output, from *change.Change, returned []*transformv1.Change) []change.Output {
	for _, x := range returned {
		dst = append(dst, change.Output{
			Op: x.Op, Table: cmp.Or(x.Table, from.Table.Name), Key: x.Key, Row: x.Row, Topic: x.Topic,
		})
	}
	return dst
}

// findStale returns the deletes that must precede the outputs of a change.
func (c *changeCall) findStale(m *kafka.Fetched, p pending, outputs []change.Output, isIgnored bool,
) ([]change.Output, error) {
	if isSample(m) || !c.options.Deletes && len(outputs) > 0 { // checkDeletes keeps such a row in its place
		return nil, nil
	}
	answer := change.Answer{Change: p.Change, Outputs: outputs, Ignored: isIgnored}
	if !c.options.Deletes {
		answer.Places = []change.Place{{Table: p.Table.Name}}
		return answer.Stale()
	}
	c.places.Learn(p.Change, outputs)
	if p.Op == change.Insert {
		return nil, nil
	}
	answer.Places = c.places.Of(p.Change)
	if p.old != nil && c.isDeterministic {
		answer.Former, answer.IsFormerKnown = p.old.former(p.Change)
	}
	deletes, err := answer.Stale()
	if err != nil && c.isMapping {
		return nil, fmt.Errorf("%w: let the mapping pass deletes that have only their key", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: return the row as a delete with its changed key, or ignore the change", err)
	}
	return deletes, nil
}

// markRemoval tells the targets of events what the delete of a stale row means. Only a plain filter
// has an event for them, and only if the row has passed it before.
func (c *changeCall) markRemoval(made *kafka.Message, p pending) {
	if p.isUnknown {
		header := kafka.Header{Key: tableevent.StaleHeader, Value: []byte(tableevent.StaleUnknown)}
		made.Headers = append(slices.Clip(made.Headers), header)
		return
	}
	if !c.isMapping || c.options.Deletes {
		markStale(made)
		return
	}
	if p.old != nil || !c.oldReaders.covers(p.Change) { // attachOld has decided, or nobody asks
		return
	}
	unknown := p.Old().Unknown
	at := slices.IndexFunc(unknown, c.mayRead)
	if at < 0 && len(unknown) > 0 { // the filter reads only unchanged values, so it has dropped the old row too
		markStale(made)
	} else if at >= 0 {
		header := kafka.Header{Key: tableevent.UnsureHeader, Value: []byte(unknown[at])}
		made.Headers = append(slices.Clip(made.Headers), header)
	}
}

// markStale keeps the delete of a stale row from the targets of events.
func markStale(made *kafka.Message) {
	made.Headers = append(slices.Clip(made.Headers), kafka.Header{Key: tableevent.StaleHeader, Value: []byte("true")})
}
