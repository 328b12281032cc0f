package derive

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Each message repeats its table's types, which cost more than a short row. So rows pass the steps in
// groups, as in a first load, unless the comparison must know the origin of each result.

// groupRows and groupBytes end a group.
const groupRows, groupBytes = 200, 48 << 10

// groupHeaders let a step return groups too.
var groupHeaders = append([]api.NodeHeader{{Key: tableevent.StreamHeader}}, loadHeaders...)

// errGroupFailed has a batch repeated with single rows, which tell the failing ones.
var errGroupFailed = errors.New("a step has failed on a group of rows")

// takesGroups reports whether all running steps of a table handle typed rows.
func (r *Route) takesGroups(ctx context.Context, t *table) bool {
	needsSingles := func(s *step) bool {
		r.prepare(ctx, s)
		return s.skipped == nil && !s.onRows
	}
	return t.sum == nil && len(r.keyOf(t.Table)) > 0 && !slices.ContainsFunc(r.stepsOf(t, len(r.steps)), needsSingles)
}

// passGroups passes records on in groups. The items have no origin.
func (p *pass) passGroups(t *table, records []record.Record, out emit) error {
	var batch []item
	for len(records) > 0 {
		n, size := groupLength(records)
		if n == 0 {
			return errGroupFailed
		}
		value, err := p.encoder.Values(make([]byte, 0, size), records[:n])
		if err != nil {
			return err
		}
		m := api.NodeMessage{
			Topic: t.Topic, Offset: -1, TimestampMS: records[0].TimestampMS, Headers: groupHeaders, Value: value,
		}
		batch, records = append(batch, item{NodeMessage: m}), records[n:]
	}
	defer p.codec.Recycle() // without joins and sums, nothing keeps decoded rows
	return out(batch)
}

// groupLength returns the number of records in the first group, and estimates its bytes.
func groupLength(records []record.Record) (n, size int) {
	const fieldBytes = 16
	first, _ := records[0].Value.(*record.ChangeEvent)
	for ; n < min(len(records), groupRows) && size < groupBytes; n++ {
		event, _ := records[n].Value.(*record.ChangeEvent)
		if event == nil || event.Table != first.Table {
			break
		}
		for i := range event.After {
			size += fieldBytes + len(event.Table.Columns[i].Name) + len(event.After[i].B)
		}
	}
	return n, size
}

// decodeAll returns the rows that a message or a group leaves in a copy.
func (p *pass) decodeAll(m *api.NodeMessage) ([]change.Change, error) {
	decoded, err := p.codec.Decode(&kafka.Fetched{Topic: m.Topic, Key: m.Key, Value: m.Value})
	return slices.DeleteFunc(decoded.Changes, func(c change.Change) bool { return c.Op == change.Delete }), err
}
