package sqlsink

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// A small batch sends its rows together with its offset. If either fails, neither stays (I1, I3).
func TestSmallBatchIsAtomic(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		f, a := newFeed(t, s), declare("a", "small", "1 *id int", "2 v varchar(2)")
		f.describe(a)
		task := f.task
		write := func(id int, v string) error {
			f.must(task.Put(t.Context(), []record.Record{f.record(a.insert(id, v))}))
			return task.Flush(t.Context())
		}
		f.must(write(1, "a")) // prepares the statement
		f.must(write(2, "b"))
		committed := f.offset + 1
		s.shows(t, storedOffset, committed)

		if err := write(4, "too long"); len(connectors.Blamed(err)) != 1 {
			t.Errorf("a long value gives %v", err)
		}
		s.shows(t, storedOffset, committed)

		s.exec(t, "UPDATE millrace_offsets SET epoch = epoch + 1")
		if err := write(8, "c"); !errors.Is(err, ErrFenced) {
			t.Errorf("a write of an old epoch gives %v", err)
		}
		s.shows(t, storedOffset, committed)
		s.shows(t, "SELECT SUM(id) FROM small", 3)
	})
}
