package clickhousesink

import "github.com/millrace/millrace/connectors/record"

// rowBatch holds the rows between Put and Flush.
type rowBatch struct {
	pending map[string]*pending
	// order lists the tables that have rows, in the order of their first rows.
	order []string
}

// pending are the rows of a table since the last flush.
type pending struct {
	t    *target
	rows []row
}

// row is a version of a row.
type row struct {
	shape   *shape
	data    record.Row
	deleted bool // only the columns of shape.identity and target.placing count
	partial bool // it lacks values, which the table has
	read    bool // a load or a repair has read it
	from    *partition
	offset  int64
	timeUS  int64 // of the change, for shapes
	nth     int32 // of those that its message holds
	index   int   // of its record in the batch
}

func (rb *rowBatch) add(tgt *target, one row) {
	p := rb.pending[tgt.name]
	if p == nil {
		p = &pending{}
		rb.pending[tgt.name] = p
	}
	p.t = tgt
	if len(p.rows) == 0 {
		rb.order = append(rb.order, tgt.name)
	}
	p.rows = append(p.rows, one)
}

// reset forgets what was put and not flushed: it comes again.
func (rb *rowBatch) reset() {
	for _, name := range rb.order {
		p := rb.pending[name]
		clear(p.rows) // they hold records
		p.rows = p.rows[:0]
	}
	rb.order = rb.order[:0]
}
