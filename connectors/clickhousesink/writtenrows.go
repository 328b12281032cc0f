package clickhousesink

import "github.com/millrace/millrace/connectors"

// written are the rows that a flush has inserted, for the case that the flush fails all the same: the server took one
// part of the batch and refused another, or one record is to blame. The worker then puts the others again. A table of
// versions does not mind, but one that keeps every row would have them twice.
type written struct {
	inserts []insertion     // of the flush that runs
	origins map[origin]bool // of the failed flushes since the last that succeeded
}

// insertion is one INSERT that the server has carried out. Its rows are valid until the task is reset.
type insertion struct {
	table string
	rows  []row
}

// origin says where a row came from, and to which table it went.
type origin struct {
	table  string
	tp     connectors.TopicPartition
	offset int64
	nth    int32
}

func originOf(table string, r *row) origin { return origin{table, r.from.tp, r.offset, r.nth} }

// add notes that rows are in the table.
func (w *written) add(table string, rows []row) {
	w.inserts = append(w.inserts, insertion{table, rows})
}

// end closes a flush: after a failure its rows are remembered, after a success nothing comes again.
func (w *written) end(failed bool) {
	if failed && w.origins == nil {
		w.origins = map[origin]bool{}
	}
	for _, in := range w.inserts {
		for i := 0; failed && i < len(in.rows); i++ {
			w.origins[originOf(in.table, &in.rows[i])] = true
		}
	}
	if !failed {
		w.origins = nil
	}
	clear(w.inserts) // they hold records
	w.inserts = w.inserts[:0]
}

// has reports whether a row is in the table already.
func (w *written) has(table string, r *row) bool {
	return len(w.origins) > 0 && w.origins[originOf(table, r)]
}
