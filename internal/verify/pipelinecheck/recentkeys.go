package pipelinecheck

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

const (
	// The read goes back from the topic's end in growing windows of offsets, so it prefers the newest
	// changes.
	windowFirst, windowGrowth = 64, 8
	// topicBytesMax bounds the messages of one read. Each counts as messageOverhead more than its value.
	topicBytesMax, messageOverhead = 64 << 20, 100
	fetchBytes                     = 1 << 20
	// keysMin is the number of keys that each table gets, however many tables have changed.
	keysMin = 20

	reasonTooMany   = "more rows have changed than sweep-rows-per-second or verify.rows_per_second allows to check"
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
	// Backlogs has older unchecked changes, by cursorKey.
	Backlogs map[string]backlog `json:"backlogs,omitempty"`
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

// release returns the cursor after the checks of some copies, with their remaining backlogs.
func (c cursor) release(checked map[tableID]backlog) *cursor {
	next := &cursor{Offset: c.Offset, Behind: maps.Clone(c.Behind), Backlogs: map[string]backlog{}}
	maps.Copy(next.Backlogs, c.Backlogs)
	for id, rest := range checked {
		delete(next.Behind, cursorKey(id))
		next.Backlogs[cursorKey(id)] = rest
	}
	maps.DeleteFunc(next.Backlogs, func(_ string, b backlog) bool { return !b.exists() })
	return next
}

// recentKeys has the changed keys of a table, for all its copies.
type recentKeys struct {
	changes
	// counted is the number of new changes that a sink has reported.
	counted int64
	// skippedTo follows the last of the new changes that have exceeded the limit, or is 0.
	skippedTo int64
	backlog   backlog
	// lacks says why some changes are neither among the keys nor in the backlog.
	lacks string
}

// recentReader collects keys from a source's topic within fixed limits. It decodes only the messages
// whose keys it keeps.
type recentReader struct {
	brokers kafka.Config
	topic   string
	// first and end are the topic's bounds.
	first, end int64
	position   cursor
	// keysMax limits the newest changes. Half of it is divided among the tables, and they share the rest.
	keysMax int64

	tables map[string]*recentKeys
	codec  *change.Codec
	// sharedKeys and bytes are the amounts that the newest changes have used.
	sharedKeys int64
	bytes      int
	// firstNew has each table's first change from the position's Offset on.
	firstNew map[string]int64
	// unread has the offsets from there on that the read has not reached.
	unread backlog
	now    time.Time
}

// read collects the keys of some copies. counted returns a copy's number of new changes.
func (r *recentReader) read(ctx context.Context, pairs []*pair, counted func(tableID) int64, now time.Time) error {
	codec, err := change.NewCodec(convert.Config{})
	if err != nil {
		return err
	}
	r.codec, r.tables, r.firstNew = codec, map[string]*recentKeys{}, map[string]int64{}
	r.now = now
	isFirst := r.position.Offset == 0 || r.position.Offset > r.end // Kafka can lose a topic's end
	if isFirst {
		loadEnd, err := r.findLoadEnd(ctx)
		if err != nil {
			return err
		}
		r.position = cursor{Offset: loadEnd}
	}
	from := r.position.Offset
	for _, p := range pairs {
		t := r.tables[p.id.table]
		if t == nil {
			t = &recentKeys{pair: p, since: preparation{Offset: r.end}, keys: map[string]bool{}}
			r.tables[p.id.table] = t
		}
		t.since.Offset, t.counted = min(t.since.Offset, r.position.start(p.id)), max(t.counted, counted(p.id))
		t.backlog, from = t.backlog.union(r.storedBacklog(cursorKey(p.id))), min(from, t.since.Offset)
	}
	reached, err := r.readNewest(ctx, max(from, r.first))
	if err != nil {
		return err
	}
	for _, t := range r.tables {
		rest := backlog{From: max(t.since.Offset, r.first), To: max(reached, t.skippedTo), Since: now}
		switch {
		// The sink counts after its filters, so the counts cannot prove that the rest has no changes.
		// Only the first read relies on them, because it has no position to go back to.
		case rest.exists() && (!isFirst || t.count < t.counted):
			t.backlog = t.backlog.union(rest)
		case t.count >= t.counted:
		case t.since.Offset < r.first:
			t.lacks = reasonTrimmed
		case isFirst && r.position.Offset > 0:
			t.lacks = reasonInLoad
		}
	}
	return r.readBacklogs(ctx, now)
}

func (r *recentReader) scan(ctx context.Context, from, to int64, each func(kafka.Fetched) error) error {
	at := func(offset int64) map[kafka.TopicPartition]int64 {
		return map[kafka.TopicPartition]int64{{Topic: r.topic}: offset}
	}
	return kafka.ReadRange(ctx, r.brokers, kafka.ConsumerOptions{MaxBytes: fetchBytes}, at(from), at(to), each)
}

// readNewest goes back from the topic's end, and returns the offset from which it has seen all records.
func (r *recentReader) readNewest(ctx context.Context, from int64) (reached int64, err error) {
	reached = r.end
	for size := int64(windowFirst); reached > from && err == nil; size *= windowGrowth {
		start := max(from, reached-size)
		if err = r.scan(ctx, start, reached, r.take); err == nil {
			reached = start
		}
	}
	r.unread = backlog{From: max(r.first, r.position.Offset), To: reached, Since: r.now, Presumed: true}
	if errors.Is(err, errReadEnough) {
		return reached, nil
	}
	return reached, err
}

// changedTable returns the table of a change from the log. It returns "" for an event, a tombstone,
// a repair or a load.
func changedTable(m *kafka.Fetched) string {
	isRepair := tableevent.Has(m.Headers, connectors.ForHeader)
	isForCopies := m.Value != nil && !tableevent.Has(m.Headers, connectors.EventsOnlyHeader)
	if !isForCopies || isRepair || tableevent.OriginOf(m.Headers) != tableevent.OriginLog {
		return ""
	}
	label, _ := tableevent.StreamOf(m)
	return label.Table
}

func (r *recentReader) take(m kafka.Fetched) error {
	if r.bytes > topicBytesMax {
		return errReadEnough
	}
	r.bytes += len(m.Value) + messageOverhead
	table := changedTable(&m)
	if known, ok := r.firstNew[table]; m.Offset >= r.position.Offset && (!ok || m.Offset < known) {
		r.firstNew[table] = m.Offset
	}
	switch t := r.tables[table]; {
	case t == nil || m.Offset < t.since.Offset:
	case t.count < max(keysMin, r.keysMax/2/int64(len(r.tables))):
		r.takeRows(t, m)
	case r.sharedKeys < r.keysMax/2:
		r.sharedKeys += r.takeRows(t, m)
	default:
		t.skippedTo = max(t.skippedTo, m.Offset+1)
	}
	return nil
}

// takeRows adds the keys of a message, and returns their number.
func (r *recentReader) takeRows(t *recentKeys, m kafka.Fetched) int64 {
	defer r.codec.Recycle()
	decoded, err := r.codec.Decode(new(tableevent.Unwrap(m)))
	if err != nil {
		t.lacks = "a message is no change of rows"
	}
	key := t.pair.Key()
	for i := range decoded.Changes {
		if one := &decoded.Changes[i]; one.Table.Name == t.pair.Table.Table.Name {
			t.add(one, key)
		} else {
			t.count, t.lacks = t.count+1, reasonScattered
		}
	}
	return int64(len(decoded.Changes))
}

// nextCursor returns the position after the read. The copies of each changed table stay behind until
// their release. It drops the copies of other sinks and tables.
func (r *recentReader) nextCursor(sinks, tables []string) *cursor {
	next := &cursor{Offset: r.end, Behind: map[string]int64{}, Backlogs: map[string]backlog{}}
	for _, table := range tables {
		for _, sink := range sinks {
			key := cursorKey(tableID{sink: sink, table: table})
			older := r.storedBacklog(key)
			behind, isBehind := r.position.Behind[key]
			firstChange, hasChanged := r.firstNew[table]
			switch {
			case isBehind:
				next.Behind[key] = behind
			case r.unread.exists() && (hasChanged || r.tables[table] != nil):
				next.Behind[key] = r.position.Offset
			case hasChanged:
				next.Behind[key] = firstChange
			default:
				older = older.union(r.unread)
			}
			if older.exists() {
				next.Backlogs[key] = older
			}
		}
	}
	return next
}
