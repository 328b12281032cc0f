package derive

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
)

// dropsDeletes reports whether the steps keep rows that the source deletes. It tries the deletes of
// the table's first rows, so it cannot tell for an empty table, nor behind a join or sum.
func (r *Route) dropsDeletes(ctx context.Context, t *table) (bool, error) {
	steps := r.stepsOf(t, len(r.steps))
	joins := slices.ContainsFunc(steps, func(s *step) bool { return s.parts != nil })
	getsDeletes := slices.ContainsFunc(steps, func(s *step) bool { return s.function != nil && !s.keepsKeys })
	if t.sum != nil || joins || !getsDeletes {
		return false, nil
	}
	p, err := r.newPass(true)
	if err != nil {
		return false, err
	}
	defer p.close()
	p.withDeletes = true
	written, deleted := map[int]bool{}, map[int]bool{}
	_, err = p.run(ctx, t, len(r.steps), selection{limit: probeRows}, func(batch []item) error {
		for i := range batch {
			switch it := &batch[i]; {
			case it.isDelete:
				deleted[it.number] = deleted[it.number] || it.failed != nil || p.deletesRow(it)
			case it.failed == nil && !p.deletesRow(it):
				written[it.number] = true
			}
		}
		return nil
	})
	for number := range written {
		if !deleted[number] {
			return true, err
		}
	}
	return false, err
}

// deletesRow reports whether an item may be a delete.
func (p *pass) deletesRow(it *item) bool {
	decoded, err := p.codec.Decode(&kafka.Fetched{Topic: it.Topic, Key: it.Key, Value: it.Value})
	return err != nil || it.Value == nil ||
		slices.ContainsFunc(decoded.Changes, func(c change.Change) bool { return c.Op == change.Delete })
}

// appendDeletes adds the delete of each row to a batch that was made of the records.
func (p *pass) appendDeletes(batch []item, records []record.Record) ([]item, error) {
	for i, r := range records {
		if read, ok := r.Value.(*record.ChangeEvent); ok {
			event := *read
			event.Op, event.Before, event.After = record.OpDelete, read.After, nil
			r.Value = &event
		}
		m, err := p.encode(batch[i].Topic, &r)
		if err != nil {
			return nil, err
		}
		m.Headers = nil
		batch = append(batch, item{NodeMessage: m, origin: &m, number: batch[i].number, isDelete: true})
	}
	return batch, nil
}
