package pipelinecheck

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

const (
	// The read goes back from the topic's end in growing windows of offsets. So it prefers the newest
	// changes, and stops early in the rows of a first load.
	windowFirst, windowGrowth = 64, 8
	// topicBytesMax bounds the messages of one read. Each counts as messageOverhead more than its value.
	topicBytesMax, messageOverhead = 64 << 20, 100
	fetchBytes                     = 1 << 20
	// keysMin is the number of keys that each table gets, however many tables have changed.
	keysMin = 20

	reasonTooMany   = "more rows have changed than one check reads"
	reasonTrimmed   = "Kafka no longer has the changes; see the pipeline's retention"
	reasonScattered = "a step writes rows to other tables"
	reasonInLoad    = "rows have changed during the first load"
)

var errReadEnough = errors.New("the read has reached its limit")

// cursor is the position of the checks in a source's topic. The entry of cursorID stores it.
type cursor struct {
	// Offset is the end of the latest read, or 0. It also advances for idle tables.
	Offset int64 `json:"offset"`
	// Behind has the offset of the first unchecked change before Offset, by cursorKey.
	Behind map[string]int64 `json:"behind,omitempty"`
}

func cursorID(source string) tableID { return tableID{source: source, sink: source} }

func cursorKey(id tableID) string { return id.sink + "/" + id.table }

// start returns the offset from which a copy's changes are unchecked.
func (c cursor) start(id tableID) int64 {
	if offset, isBehind := c.Behind[cursorKey(id)]; isBehind {
		return offset
	}
	return c.Offset
}

// release returns the cursor after the checks of some copies.
func (c cursor) release(ids []tableID) *cursor {
	c.Behind = maps.Clone(c.Behind)
	for _, id := range ids {
		delete(c.Behind, cursorKey(id))
	}
	return &c
}

// recentKeys has the changed keys of a table, for all its copies.
type recentKeys struct {
	changes
	// lacks says why some of the read changes have no key here.
	lacks string
}

// recentReader collects keys from a source's topic within fixed limits. It decodes only the messages
// whose keys it keeps.
type recentReader struct {
	position cursor
	tables   map[string]*recentKeys
	codec    *change.Codec
	// Each table may decode ownKeys changes, and then takes from sharedKeys.
	ownKeys, sharedKeys int
	bytes               int
	sawLoad             bool

	// The read has covered the offsets from reached to end. stopped says why it has gone no further back.
	reached, end int64
	stopped      string
	// firstNew has each table's first change from the position's Offset on.
	firstNew map[string]int64
}

// newRecentReader returns a reader of about keysMax keys for some copies.
func newRecentReader(position cursor, pairs []*pair, keysMax int) *recentReader {
	r := &recentReader{position: position, tables: map[string]*recentKeys{}, firstNew: map[string]int64{}}
	for _, p := range pairs {
		since := preparation{Offset: position.start(p.id)}
		if known := r.tables[p.id.table]; known == nil || since.Offset < known.since.Offset {
			r.tables[p.id.table] = &recentKeys{changes: changes{pair: p, since: since, keys: map[string]bool{}}}
		}
	}
	r.ownKeys, r.sharedKeys = max(keysMin, keysMax/2/max(1, len(r.tables))), keysMax/2
	return r
}

// read takes the results of topicBounds.
func (r *recentReader) read(ctx context.Context, brokers kafka.Config, topic string, first, end int64) (err error) {
	if r.codec, err = change.NewCodec(convert.Config{}); err != nil {
		return err
	}
	if r.position.Offset > end { // Kafka has lost the topic's end
		r.position = cursor{}
	}
	from := r.position.Offset
	for _, t := range r.tables {
		t.since.Offset = min(t.since.Offset, r.position.Offset)
		from = min(from, t.since.Offset)
	}
	r.reached, r.end, r.stopped = end, end, reasonTrimmed
	at := func(offset int64) map[kafka.TopicPartition]int64 {
		return map[kafka.TopicPartition]int64{{Topic: topic}: offset}
	}
	for size := int64(windowFirst); r.reached > max(from, first); size *= windowGrowth {
		start := max(from, first, r.reached-size)
		err := kafka.ReadRange(ctx, brokers, kafka.ConsumerOptions{MaxBytes: fetchBytes}, at(start), at(r.reached), r.take)
		switch {
		case errors.Is(err, errReadEnough):
			r.stopped = reasonTooMany
			return nil
		case errors.Is(err, kafka.ErrOutOfRange):
			return nil
		case err != nil:
			return err
		}
		r.reached = start
		if r.sawLoad && r.position.Offset == 0 {
			r.stopped = reasonInLoad
			return nil
		}
	}
	return nil
}

func (r *recentReader) take(m kafka.Fetched) error {
	if r.bytes > topicBytesMax {
		return errReadEnough
	}
	r.bytes += len(m.Value) + messageOverhead
	if m.Value == nil || tableevent.Has(m.Headers, connectors.ForHeader) { // an event, a tombstone or a repair
		return nil
	}
	if origin := tableevent.OriginOf(m.Headers); origin != tableevent.OriginLog {
		r.sawLoad = r.sawLoad || origin == tableevent.OriginLoad
		return nil
	}
	label, _ := tableevent.StreamOf(&m)
	if known, ok := r.firstNew[label.Table]; m.Offset >= r.position.Offset && (!ok || m.Offset < known) {
		r.firstNew[label.Table] = m.Offset
	}
	switch t := r.tables[label.Table]; {
	case t == nil || m.Offset < t.since.Offset:
	case t.count >= int64(r.ownKeys) && r.sharedKeys <= 0:
		t.lacks = reasonTooMany
	default:
		r.takeRows(t, tableevent.Unwrap(m))
	}
	return nil
}

func (r *recentReader) takeRows(t *recentKeys, m kafka.Fetched) {
	defer r.codec.Recycle()
	decoded, err := r.codec.Decode(&m)
	if err != nil {
		t.lacks = "a message is no change of rows"
	}
	key, own := t.pair.Key(), t.pair.Table.Table
	for i := range decoded.Changes {
		one := &decoded.Changes[i]
		if one.Table.Name != own.Name {
			t.lacks = reasonScattered
			continue
		}
		if t.add(one, key); t.count > int64(r.ownKeys) {
			r.sharedKeys--
		}
	}
}

// leftOut says why the keys of a table do not cover the changes that its sink has counted, or returns "".
func (r *recentReader) leftOut(table string, counted int64) string {
	t := r.tables[table]
	if r.reached > t.since.Offset && t.count < counted {
		return cmp.Or(t.whole, t.lacks, r.stopped)
	}
	return cmp.Or(t.whole, t.lacks)
}

// nextCursor returns the position after the read. The copies of each changed table stay behind until
// their release. It drops the copies of other sinks and tables.
func (r *recentReader) nextCursor(sinks, tables []string) *cursor {
	next := &cursor{Offset: r.end, Behind: map[string]int64{}}
	for _, table := range tables {
		for _, sink := range sinks {
			key := cursorKey(tableID{sink: sink, table: table})
			if offset, isBehind := r.position.Behind[key]; isBehind {
				next.Behind[key] = offset
			} else if offset, hasChanged := r.firstNew[table]; hasChanged {
				next.Behind[key] = offset
			}
		}
	}
	return next
}
