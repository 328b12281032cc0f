package pipelinecheck

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/status"
)

// keyBytesMax bounds the memory for the changed keys of a source. A key takes its own size and
// keyOverhead.
const keyBytesMax, keyOverhead = 64 << 20, 48

// changes are those of a table since the preparation of its copy, or since its latest check.
type changes struct {
	pair  *pair
	since preparation
	// end is the offset up to which the topic was read.
	end int64
	// whole says why the keys prove nothing, and always why they will not after any change. Both
	// complete the sentence "the table is compared in full, because …".
	whole, always string
	// columns has the names and types of the key. keys tells whether each row still exists.
	columns change.Row
	keys    map[string]bool
	// bytes is the memory that the keys have taken.
	bytes int
	// count is the number of changed rows, with repetitions. A new key counts as a delete too.
	count   int64
	deletes bool
}

func (c *changes) needWhole(because string) {
	if because != "" {
		c.whole, c.keys = cmp.Or(c.whole, because), nil
	}
}

// add notes a change, and returns the number of bytes that it has taken.
func (c *changes) add(one *change.Change, key []string) int {
	c.count, c.deletes = c.count+1, c.deletes || one.Op == change.Delete
	var packed []byte
	for i, name := range key {
		f := one.Row.Get(name)
		if f.GetType() == change.Null {
			c.needWhole("a change lacks its key")
			break
		}
		if i == len(c.columns) {
			c.columns = append(c.columns, &change.Field{Name: name, Type: f.GetType()})
		}
		packed = append(binary.BigEndian.AppendUint32(packed, uint32(len(f.GetValue()))), f.GetValue()...)
	}
	if c.whole != "" {
		return 0
	}
	before := len(c.keys)
	c.keys[string(packed)] = one.Op != change.Delete
	return (len(c.keys) - before) * (len(packed) + keyOverhead)
}

// only returns the changed keys, each valid until the next. It is nil if they prove nothing. c may
// be nil.
func (c *changes) only() iter.Seq[change.Row] {
	if c == nil || c.whole != "" {
		return nil
	}
	return func(yield func(change.Row) bool) {
		row := make(change.Row, len(c.columns)) // the copies of a table may be compared at once
		for i, f := range c.columns {
			row[i] = &change.Field{Name: f.Name, Type: f.Type}
		}
		for _, key := range slices.Sorted(maps.Keys(c.keys)) { // so that several copies share their reads
			rest := []byte(key)
			for _, f := range row {
				end := 4 + binary.BigEndian.Uint32(rest)
				f.Value, rest = rest[4:end], rest[end:]
			}
			if !yield(row) {
				return
			}
		}
	}
}

// present returns the number of changed rows that the source must have.
func (c *changes) present() (n int64) {
	for _, exists := range c.keys {
		if exists {
			n++
		}
	}
	return n
}

// findChanges sets the session's changes.
func (r *checkRun) findChanges(ctx context.Context, pairs []*pair) error {
	r.announce("reading the changes since the preparation")
	written, err := readWrites(ctx, pairs) // first, so that the topic has the cause of each write of a sink
	if err != nil {
		return err
	}
	r.changes = map[tableID]*changes{}
	for _, source := range r.pipeline.With(api.RoleSource) {
		tasks, byTable := r.cluster.tasks(source.Name), map[string][]*changes{}
		for _, p := range where(pairs, func(p *pair) bool { return p.id.source == source.Name }) {
			c := r.newChanges(ctx, p)
			if state, _ := r.control(p.id); state.IsWrong() || status.GapOf(tasks, p.id.sink).ID != "" {
				c.needWhole("it waits for a repair")
			}
			r.changes[p.id], byTable[p.id.table] = c, append(byTable[p.id.table], c)
		}
		if err := r.readTopic(ctx, source.Topic(), byTable, keyBytesMax); err != nil {
			return fmt.Errorf("cannot read the changes in topic %s: %w", source.Topic(), err)
		}
	}
	for r.followCascades() {
	}
	for id, c := range r.changes {
		c.needWhole(written[id].unexplained(c.since.Writes, c.count))
	}
	return nil
}

// newChanges checks whether a pair's preparation still holds.
func (r *checkRun) newChanges(ctx context.Context, p *pair) *changes {
	c, e := &changes{pair: p, keys: map[string]bool{}, always: r.keysMislead(ctx, p)}, r.service.entry(p.id)
	c.since = *cmp.Or(e.Prepared, &preparation{Whole: "it was not prepared"})
	if c.needWhole(cmp.Or(c.always, c.since.Whole)); e.Proof.Result == api.ProofDifferent {
		c.needWhole("its latest comparison has found a difference")
	}
	if slices.ContainsFunc(c.since.Except, func(pattern string) bool { return !slices.Contains(r.except, pattern) }) {
		c.needWhole("the preparation has left out more columns")
	}
	if len(p.Key()) == 0 {
		c.always = cmp.Or(c.always, "it has no key")
	}
	return c
}

// keysMislead says why a source's topic may not name all changed rows of a copy, or returns "".
func (s *session) keysMislead(ctx context.Context, p *pair) string {
	for _, step := range s.pipeline.Route(p.source.Part, p.sink.Part) {
		// Only a mapping of rows cannot write to other tables than its own.
		if m, err := mapping.Compile(step.Mapping, 1); err != nil || !m.OnRows() || step.Applies(p.id.table) {
			return step.Label + " may change its rows"
		}
	}
	switch {
	case p.To.Copies.Shard != "":
		return "its copy merges shards"
	case !p.From.WritesPlainCanal():
		return "the source has another format than the default"
	}
	return s.planColumns(ctx, p, p.id.table).doubt
}

// readTopic adds the committed records of a source's topic to the changes of its tables. Their
// keys may take bytesMax.
func (s *session) readTopic(ctx context.Context, topic string, byTable map[string][]*changes, bytesMax int) error {
	brokers, partition := s.cluster.Kafka(), kafka.TopicPartition{Topic: topic}
	first, end, err := topicBounds(ctx, brokers, topic)
	codec, errCodec := change.NewCodec(convert.Config{})
	if err := cmp.Or(err, errCodec); err != nil {
		return err
	}
	const trimmed = "Kafka no longer has the changes since the preparation; see the pipeline's retention"
	from, all := end, slices.Concat(slices.Collect(maps.Values(byTable))...)
	for _, c := range all {
		c.end = end
		if c.since.Offset < first || c.since.Offset > c.end {
			c.needWhole(trimmed)
		}
		if c.whole == "" {
			from = min(from, c.since.Offset)
		}
	}
	reader := &changeReader{codec: codec, byTable: byTable, room: bytesMax}
	start, stop := map[kafka.TopicPartition]int64{partition: from}, map[kafka.TopicPartition]int64{partition: end}
	err = kafka.ReadRange(ctx, brokers, kafka.ConsumerOptions{}, start, stop, reader.take)
	if !errors.Is(err, kafka.ErrOutOfRange) {
		return err
	}
	for _, c := range all { // Kafka has deleted records during the read
		c.needWhole(trimmed)
	}
	return nil
}

// topicBounds returns the first offset of a stream topic, and the end of its committed records.
func topicBounds(ctx context.Context, brokers kafka.Config, topic string) (first, end int64, err error) {
	admin, err := kafka.NewAdmin(ctx, brokers)
	if err != nil {
		return 0, 0, err
	}
	defer admin.Close()
	firsts, errFirst := admin.ListOffsets(ctx, topic, kafka.Earliest)
	ends, errEnd := admin.CommittedEnds(ctx, topic)
	partition := kafka.TopicPartition{Topic: topic}
	return firsts[partition], ends[partition], cmp.Or(errFirst, errEnd)
}

// changeReader adds the messages of a stream topic to the changes of their tables.
type changeReader struct {
	codec   *change.Codec
	byTable map[string][]*changes
	// room is the number of bytes that are left for keys.
	room int
}

func (r *changeReader) take(m kafka.Fetched) error {
	label, _ := tableevent.StreamOf(&m)
	table, isEvent := label.Table, tableevent.Is(&m) && !tableevent.IsCommit(&m)
	if isEvent {
		e, err := tableevent.Decode(&m)
		if err != nil {
			return err
		}
		table = e.Name
	}
	for _, c := range r.byTable[table] {
		switch {
		case c.whole != "" || m.Offset < c.since.Offset:
		case len(c.pair.Key()) == 0:
			c.needWhole("it has no key, and has changed")
		case isEvent:
			c.needWhole("it was altered, emptied or reloaded")
		case m.Value != nil: // a tombstone only repeats its delete
			r.takeRows(c, tableevent.Unwrap(m))
		}
	}
	return nil
}

func (r *changeReader) takeRows(c *changes, m kafka.Fetched) {
	defer r.codec.Recycle()
	decoded, err := r.codec.Decode(&m)
	if err != nil || len(decoded.Changes) == 0 {
		c.needWhole("a message of it is no change of rows")
	}
	key := c.pair.Key()
	for i := range decoded.Changes {
		added := c.add(&decoded.Changes[i], key)
		if r.room, c.bytes = r.room-added, c.bytes+added; r.room < 0 {
			c.needWhole("too many rows have changed since the preparation")
			r.room += c.bytes // the other tables can use it
		}
	}
}

// followCascades marks the tables that a foreign key of MySQL may have changed without a trace in
// the log. It reports whether it has marked one, whose children then need another call.
func (s *session) followCascades() (marked bool) {
	for id, c := range s.changes {
		if c.whole != "" || c.pair.From.DB.Postgres {
			continue
		}
		for _, k := range c.pair.Table.Definition.ForeignKeys {
			if s.changes[tableID{id.source, id.sink, k.Parent}].mayCascade(k) {
				c.needWhole("the source does not log the changes that its foreign key " + k.Name + " makes")
				marked = true
			}
		}
	}
	return marked
}

// mayCascade reports whether the changes of a parent may have set off a foreign key. c is nil if
// they are unknown.
func (c *changes) mayCascade(k connectors.ForeignKey) bool {
	acts := func(rule string) bool { return rule != "" && rule != "RESTRICT" }
	if !acts(k.OnDelete) && !acts(k.OnUpdate) {
		return false
	}
	return c == nil || c.whole != "" || c.deletes ||
		c.count > 0 && acts(k.OnUpdate) && !slices.Equal(k.ParentColumns, c.pair.Key())
}
