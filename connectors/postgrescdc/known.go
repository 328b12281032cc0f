package postgrescdc

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// tableState is the stored state of a captured table. A name stands for a topic and its copies, an OID for
// the table that has the name.
type tableState struct {
	Schema string `json:"schema"`
	Name   string `json:"name"`
	OID    uint32 `json:"oid"`
	// File changes when the table is truncated or rewritten. Toast changes only when ALTER TABLE rewrites it.
	File    uint32        `json:"file,omitempty"`
	Toast   uint32        `json:"toast,omitempty"`
	Columns []columnState `json:"columns,omitempty"`
	// Key holds the numbers of the columns of the records' keys.
	Key []int `json:"key,omitempty"`
	// Primary, Unique and Index are the columns of tableKeys.
	Primary []string `json:"primary,omitempty"`
	Unique  []string `json:"unique,omitempty"`
	Index   []string `json:"index,omitempty"`
	// Parts are the partitions of a partitioned table, by OID.
	Parts map[uint32]partState `json:"parts,omitempty"`
	// Via names the catalog rows that make the table part of the publication. It was published without a break as long
	// as one of them stays.
	Via []string `json:"via,omitempty"`
	// Publication is the transaction that last changed the publication's own row. Options are the fields of that row
	// that do not decide which operations it sends.
	Publication uint32 `json:"publication,omitempty"`
	Options     string `json:"options,omitempty"`
	// Declarations is the result of declarationsSQL. It is read only for table events.
	Declarations string `json:"declarations,omitempty"`

	// The catalog does not have the following fields.

	// Gone means that the name no longer belongs to a captured table. Its copies may still exist.
	Gone bool `json:"gone,omitempty"`
	// Truncated means that the targets of events have got a truncation when the table went.
	Truncated bool `json:"truncated,omitempty"`
	// Former are the names of earlier columns, whose values the copies may still have.
	Former []string `json:"former,omitempty"`
	// Owed is the cause of a snapshot that waits until the user may read the table.
	Owed string `json:"owed,omitempty"`
	// Revision is the revision of knownTables that last requested a snapshot of the table.
	Revision uint64 `json:"revision,omitempty"`
}

// The prefixes of tableState.Via.
const (
	viaAll    = "all"
	viaSchema = "schema"
	viaTable  = "table"
	viaPolls  = "polls"
)

type columnState struct {
	Number  int    `json:"number"`
	Name    string `json:"name"`
	Type    uint32 `json:"type"`
	NotNull bool   `json:"notNull,omitempty"`
	Default string `json:"default,omitempty"`
	// Version is the transaction that last changed the column's definition.
	Version uint32 `json:"version"`
	// Hidden means that events lack the column.
	Hidden bool `json:"hidden,omitempty"`
	// Labels is the result of labelsSQL for the column's type.
	Labels map[uint32]string `json:"labels,omitempty"`
}

type partState struct {
	File uint32 `json:"file"`
	// Path names the transactions that attached the partition and the tables above it.
	Path string `json:"path"`
}

func (t *tableState) id() tableID { return tableID{t.Schema, t.Name} }

// column returns the column with a name, or nil. t may be nil.
func (t *tableState) column(name string) *columnState {
	for i := 0; t != nil && i < len(t.Columns); i++ {
		if t.Columns[i].Name == name {
			return &t.Columns[i]
		}
	}
	return nil
}

// sighting records a table that the log shows under an unknown name.
type sighting struct {
	Name    string   `json:"name"`
	Columns []string `json:"columns"`
	// Renamed and Reshaped mean that earlier changes had another name, or columns that were not just fewer.
	Renamed  bool `json:"renamed,omitempty"`
	Reshaped bool `json:"reshaped,omitempty"`
	// Captured means that the config captures all these names.
	Captured bool `json:"captured,omitempty"`
	// Root is the published table above a partition.
	Root uint32 `json:"root,omitempty"`
	// At and XID are the commit position and the id of the transaction.
	At  lsn    `json:"at"`
	XID uint32 `json:"xid"`
}

// knownHead is the part of knownTables that belongs to no bucket.
type knownHead struct {
	// Newest is survey.newest: a table with a higher OID was created later.
	Newest    uint32               `json:"newest"`
	Sightings map[uint32]*sighting `json:"sightings,omitempty"`
	// Routed has the unknown partitions that got changes, until a survey has seen these. A survey alone would miss a
	// partition that was created and dropped since the previous one.
	Routed map[uint32]*sighting `json:"routed,omitempty"`
	// Truncated has the position of the last truncation of a table in the log, until a survey has seen its effect.
	Truncated map[uint32]lsn `json:"truncated,omitempty"`
	// Inserts is the publication of inserts. Watched has the tables whose changes targets of events
	// can miss.
	Inserts subscription        `json:"inserts,omitzero"`
	Watched map[uint32]*watched `json:"watched,omitempty"`
	Unsent  unsentRows          `json:"unsent,omitzero"`
	// Unused has the partitions that were empty at a survey, and have got no change since.
	// Horizon is the result of horizonSQL at a survey that has found the known files.
	Unused  map[uint32]bool `json:"unused,omitempty"`
	Horizon int64           `json:"horizon,omitempty"`
	// Buckets has a bit for each bucket that is stored.
	Buckets uint32 `json:"buckets"`
}

const (
	// noteName is the name of the head's note, and the prefix of the buckets' names.
	noteName = "postgres.tables"
	// buckets is the number of notes for the tables. Each must fit into a Kafka record, and a change rewrites only one.
	buckets = 16
	// goneMax bounds the names that are remembered without a table.
	goneMax = 4096
)

// knownTables are the captured tables as of the stream's position, stored as notes beside the offset. The stream's
// goroutine owns them.
type knownTables struct {
	knownHead
	byName map[tableID]*tableState
	byOID  map[uint32]*tableState // without the gone ones
	// used has the partitions that have got changes in this task. The log names each only once.
	used map[uint32]*sighting
	// revision counts the snapshots that changes have caused, and is part of the offset. Without exactly-once support a
	// note can be stored without its offset; the revision then shows that the request is lost.
	revision uint64
	// dirty has a bit for each bucket that has changed since the last batch.
	dirty     uint32
	headDirty bool
}

func newKnownTables() *knownTables {
	return &knownTables{
		Sightings: map[uint32]*sighting{}, Routed: map[uint32]*sighting{}, Truncated: map[uint32]lsn{},
		byName: map[tableID]*tableState{}, byOID: map[uint32]*tableState{}, used: map[uint32]*sighting{},
	}
}

func bucketOf(id tableID) uint32 { return crc32.ChecksumIEEE([]byte(id.String())) % buckets }

func notePartition(suffix string) map[string]any { return map[string]any{"note": noteName + suffix} }

func bucketPartition(bucket uint32) map[string]any {
	return notePartition("." + strconv.Itoa(int(bucket)))
}

// put stores the state of a table, which must not change afterwards.
func (k *knownTables) put(t *tableState) {
	old := k.byName[t.id()]
	if reflect.DeepEqual(old, t) {
		return
	}
	if old != nil && k.byOID[old.OID] == old {
		delete(k.byOID, old.OID)
	}
	if k.byName[t.id()] = t; !t.Gone {
		k.byOID[t.OID] = t
	}
	k.dirty |= 1 << bucketOf(t.id())
}

// sight notes the definition of a table in the log, and reports whether it was news.
func (k *knownTables) sight(m *relationMsg, captured bool, at lsn, xid uint32) bool {
	id, known, old := tableID{m.schema, m.name}, k.byOID[m.id], k.Sightings[m.id]
	if old == nil && (known != nil && known.id() == id || known == nil && !captured && m.id <= k.Newest) {
		return false
	}
	now := &sighting{Name: id.String(), Captured: captured && (old == nil || old.Captured), At: at, XID: xid}
	for _, c := range m.columns {
		now.Columns = append(now.Columns, c.name)
	}
	if old != nil {
		now.Renamed = old.Renamed || old.Name != now.Name
		now.Reshaped = old.Reshaped || !startsWith(now.Columns, old.Columns)
	}
	k.Sightings[m.id], k.headDirty = now, true
	return captured || known != nil
}

// route notes that a change of a table has gone to a partition, and reports whether that was unused.
func (k *knownTables) route(root, partition uint32, at lsn, xid uint32) (wasUnused bool) {
	k.used[partition] = &sighting{Root: root, At: at, XID: xid}
	if t := k.byOID[root]; t == nil || t.Parts[partition] == (partState{}) {
		k.Routed[partition], k.headDirty = k.used[partition], true
	}
	if wasUnused = k.Unused[partition]; wasUnused {
		delete(k.Unused, partition)
		k.headDirty = true
	}
	return wasUnused
}

func startsWith(list, prefix []string) bool {
	return len(list) >= len(prefix) && slices.Equal(list[:len(prefix)], prefix)
}

// truncated notes a truncation in the log.
func (k *knownTables) truncated(oid uint32, at lsn) {
	if _, ok := k.Truncated[oid]; !ok {
		k.headDirty = true
	}
	k.Truncated[oid] = at
}

// partitions returns the OIDs of all known partitions.
func (k *knownTables) partitions() map[uint32]bool {
	out := map[uint32]bool{}
	for _, t := range k.byOID {
		for oid := range t.Parts {
			out[oid] = true
		}
	}
	return out
}

// prune deletes obsolete entries after the changes of a survey were applied.
func (k *knownTables) prune(v *survey) {
	k.Newest, k.headDirty = max(k.Newest, v.newest), true
	for oid, s := range k.Sightings {
		if t := k.byOID[oid]; v.saw(s) || t != nil && t.id().String() == s.Name {
			delete(k.Sightings, oid)
		}
	}
	maps.DeleteFunc(k.Routed, func(_ uint32, s *sighting) bool { return v.saw(s) })
	for oid, at := range k.Truncated {
		if at < v.from {
			delete(k.Truncated, oid)
		}
	}
	var gone []*tableState
	for _, t := range k.byName {
		if t.Gone {
			gone = append(gone, t)
		}
	}
	slices.SortFunc(gone, func(a, b *tableState) int { return cmp.Compare(b.OID, a.OID) })
	for _, t := range gone[min(goneMax, len(gone)):] {
		delete(k.byName, t.id())
		k.dirty |= 1 << bucketOf(t.id())
	}
}

// unsaved reports whether notes would return any.
func (k *knownTables) unsaved() bool { return k.headDirty || k.dirty != 0 }

// notes returns the notes that have changed since the last call.
func (k *knownTables) notes() ([]connectors.Offset, error) {
	if !k.unsaved() {
		return nil, nil
	}
	var out []connectors.Offset
	var errs []error
	add := func(partition map[string]any, value any) {
		note, err := cdc.EncodeNote(value)
		out, errs = append(out, connectors.Offset{Partition: partition, Position: note}), append(errs, err)
	}
	if k.dirty != 0 {
		var tables [buckets][]*tableState
		for id, t := range k.byName {
			tables[bucketOf(id)] = append(tables[bucketOf(id)], t)
		}
		for b := range uint32(buckets) {
			if k.dirty&(1<<b) != 0 {
				slices.SortFunc(tables[b], func(x, y *tableState) int {
					return cmp.Or(strings.Compare(x.Schema, y.Schema), strings.Compare(x.Name, y.Name))
				})
				add(bucketPartition(b), tables[b])
			}
		}
	}
	k.Buckets |= k.dirty
	add(notePartition(""), k.knownHead)
	k.dirty, k.headDirty = 0, false
	return out, errors.Join(errs...)
}

// loadKnownTables reads the notes that belong to an offset with the given revision. It returns nil if there are none.
func loadKnownTables(ctx context.Context, tc connectors.SourceContext, revision uint64) (*knownTables, error) {
	k := newKnownTables()
	if ok, err := cdc.ReadNote(ctx, tc, notePartition(""), &k.knownHead); !ok {
		return nil, err
	}
	k.revision = revision
	for b := range uint32(buckets) {
		if k.Buckets&(1<<b) == 0 {
			continue
		}
		var tables []tableState
		if _, err := cdc.ReadNote(ctx, tc, bucketPartition(b), &tables); err != nil {
			return nil, err
		}
		for _, t := range tables {
			if t.Revision > revision {
				t.Owed = "changed after the stored offset"
			}
			k.put(&t)
		}
	}
	k.dirty = 0
	return k, nil
}
