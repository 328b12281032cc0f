package clickhousesink

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// endOfTime is the end of a current version, in µs. DateTime64 has no later day.
var endOfTime = time.Date(2299, 12, 31, 0, 0, 0, 0, time.UTC).UnixMicro()

func timeText(us int64) string { return time.UnixMicro(us).UTC().Format("2006-01-02 15:04:05.000000") }

// shapedRows implements follow.Rows.
type shapedRows struct {
	tgt *target
	options
}

// Time implements follow.Rows.
func (s shapedRows) Time(r row, column string) int64 {
	at := r.shape.at[s.tgt.find(column)]
	us, _ := micros(&r.shape.src.Columns[at], r.data[at]) // only null fails
	return us
}

// WithTime implements follow.Rows.
func (s shapedRows) WithTime(r row, column string, us int64) row {
	r.data = slices.Clone(r.data)
	r.data[r.shape.at[s.tgt.find(column)]] = record.Text([]byte(timeText(us)))
	return r
}

// Equal implements follow.Rows.
func (s shapedRows) Equal(stored, r row) bool {
	for to, at := range r.shape.at {
		c, old := &s.tgt.columns[to], stored.shape.at[to]
		if at < 0 || follow.IsOwn(c.name) {
			continue
		}
		if old < 0 {
			return false
		}
		a, errA := c.written(nil, s.options, &stored.shape.src.Columns[old], stored.data[old])
		b, errB := c.written(nil, s.options, &r.shape.src.Columns[at], r.data[at])
		if errA != nil || errB != nil || !bytes.Equal(a, b) {
			return false
		}
	}
	return true
}

// writeShaped is write for the shapes that keep past rows. It writes those first. So a record whose key has a stored
// version at least as new is complete, and is skipped when it comes again.
func (bw *batchWriter) writeShaped(ctx context.Context, tgt *target, rows []row) (guilty []error, err error) {
	shape, keys := bw.cfg.following.Shape, make([]string, len(rows))
	for _, c := range shape.Table(&record.Table{}).Columns {
		if at := tgt.find(c.Name); at < 0 || tgt.columns[at].generated {
			return nil, tables.Errorf(tgt.name, "table %s lacks column %s: set %s=evolve", tgt.name, c.Name,
				configdef.Ref("schema.evolution"))
		}
	}
	bw.trying = true // a record that fails must not end a version
	guilty, err = bw.write(ctx, tgt, rows)
	bw.trying = false
	if len(guilty) > 0 || err != nil {
		return guilty, err
	}
	tuples := map[string]string{}
	for i := range rows {
		var tuple string
		if keys[i], tuple, err = rows[i].key(tgt, bw.cfg.options); err != nil {
			//nolint:nilerr // The first result holds the errors of records.
			return []error{&connectors.RecordError{Index: rows[i].index, Err: err}}, nil
		}
		if shape == tables.History || rows[i].deleted {
			tuples[keys[i]] = tuple
		}
	}
	current, versions, err := bw.stored.storedRows(ctx, tgt, tuples)
	if err != nil {
		return nil, err
	}
	var past, present []row
	for i, r := range rows {
		if r.from.version(r.offset) <= versions[keys[i]] {
			continue
		}
		c := follow.Change[string, row]{Key: keys[i], Row: r, Deleted: r.deleted, TimeUS: r.timeUS, Offset: r.offset}
		retired, write := tgt.versions.Apply(shape, shapedRows{tgt, bw.cfg.options}, current, &c)
		if retired != nil { // nth gives its insert another deduplication token
			r.shape, r.data, r.deleted, r.nth = retired.shape, retired.data, false, ^r.nth
			past = append(past, r)
		}
		if write {
			present = append(present, c.Row)
		}
	}
	if guilty, err = bw.write(ctx, tgt, past); len(guilty) > 0 || err != nil {
		return guilty, err
	}
	return bw.write(ctx, tgt, present)
}
