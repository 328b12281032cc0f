package lake

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
)

// Deletes says how a Table deletes old rows.
type Deletes string

// The ways to delete.
const (
	// Positions writes deletion vectors, or position delete files to a table of format version 2.
	Positions Deletes = "positions"
	// Equality writes the keys of old rows. It need not find them.
	Equality Deletes = "equality"
	// Rewrite writes files again without their old rows.
	Rewrite Deletes = "rewrite"
)

// atOnce bounds requests to the store.
const atOnce = 8

// segmentBytes is how much a table gathers before it writes to a data file. Tests make it smaller.
var segmentBytes = 16 << 20

// Options of a Table.
type Options struct {
	// Connector and Epoch name the writer. See connectors.TaskContext.
	Connector string
	Epoch     uint64
	// Mine tells the topic partitions that belong to this writer alone.
	Mine func(connectors.TopicPartition) bool
	// Deletes says how old rows are deleted.
	Deletes Deletes
	// Memory is for the keys of data files. The tables of a task share it.
	Memory *Memory
	Logger *slog.Logger
	// OrphanAge is the age at which Maintain removes files that no snapshot uses. 0: never.
	OrphanAge time.Duration
	// Moved is called after each step of a long call, from any goroutine.
	Moved func()
}

// Table is an Iceberg table that a task writes to. It is not safe for concurrent use.
type Table struct {
	name  string // for people
	ident table.Identifier
	cat   catalog.Catalog
	opts  Options
	tbl   *table.Table
	fs    table.FSysF
	arrow *arrow.Schema
	keyer *keyer // nil: the table has no key

	// Of the newest snapshot that this Table knows.
	head  int64
	files map[string]*dataFile
	marks *marks
	// preloaded has the files that Preload has read for tbl, until SetKey takes them.
	preloaded map[string]*dataFile

	// Changes that are not committed yet.
	changed  map[Key]change
	segments uint32
	segment  *segment
	usual    usual
	stream   *stream
	news     []*dataFile
	old      *oldKeys // with Equality
	emptied  bool     // the table was truncated before them
	commit   string   // identifies the next snapshot, over all attempts
	// next has the offsets of that snapshot. firstWrite is when the oldest new file was begun.
	next       map[connectors.TopicPartition]int64
	firstWrite time.Time

	upkeep maintainer

	// unsure: a commit may have happened and the table could not be asked, or files is incomplete.
	unsure bool
}

// Open loads a table. The error is catalog.ErrNoSuchTable if there is none.
func Open(ctx context.Context, cat catalog.Catalog, ident table.Identifier, opts Options) (*Table, error) {
	t := &Table{name: strings.Join(ident, "."), ident: ident, cat: cat, opts: opts, changed: map[Key]change{}}
	if t.opts.Moved == nil {
		t.opts.Moved = func() {}
	}
	if err := t.load(ctx); err != nil {
		return nil, err
	}
	// An unusable store must fail here. In the writer of data files, it would look like lost changes.
	if _, err := t.fs(context.WithoutCancel(ctx)); err != nil {
		return nil, fmt.Errorf("cannot open the store of table %s: %w", t.name, err)
	}
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	t.upkeep = maintainer{Table: t, commits: commitsSinceCompaction(t.tbl.Metadata()), life: life, end: end}
	return t, nil
}

// load reads the table's metadata.
func (t *Table) load(ctx context.Context) error {
	tbl, err := t.cat.LoadTable(ctx, slices.Clone(t.ident))
	if err != nil {
		return fmt.Errorf("cannot load table %s: %w", t.name, err)
	}
	t.fs = tbl.FS
	return t.use(tbl)
}

func (t *Table) use(tbl *table.Table) (err error) {
	if t.marks, err = readMarks(tbl, t.opts.Connector); err != nil {
		return fmt.Errorf("table %s: %w", t.name, err)
	}
	t.arrow, err = table.SchemaToArrowSchemaWithOptions(tbl.Schema(), table.ArrowSchemaOptions{
		IncludeFieldIDs: true, TableProperties: tbl.Properties(),
	})
	t.tbl, t.preloaded = tbl, nil
	return err
}

// Schema returns the table's columns.
func (t *Table) Schema() *iceberg.Schema { return t.tbl.Schema() }

// Version returns the table's format version.
func (t *Table) Version() int { return t.tbl.Metadata().Version() }

// Properties returns the table's properties.
func (t *Table) Properties() iceberg.Properties { return t.tbl.Properties() }

// Mark returns how far a topic partition is in the table. false: there is nothing of it.
func (t *Table) Mark(tp connectors.TopicPartition) (Mark, bool) { return t.marks.get(tp) }

// SetKey says which columns identify a row. None: each row counts.
func (t *Table) SetKey(ctx context.Context, columns []string) error {
	k, err := newKeyer(t.Schema(), columns)
	if err != nil {
		return fmt.Errorf("table %s: %w", t.name, err)
	}
	if k != nil && t.opts.Deletes == Equality {
		if err := t.checkEquality(k); err != nil {
			return err
		}
	}
	if t.files != nil && k.same(t.keyer) {
		t.keyer = k
		return nil
	}
	if len(t.changed) > 0 || t.Pending() {
		return fmt.Errorf("the primary key of table %s has changed: %w", t.name, ErrLost)
	}
	t.forget(t.files)
	t.keyer, t.files = k, nil
	return t.look(ctx)
}

// HasKey reports whether these columns are the key that SetKey was told.
func (t *Table) HasKey(columns []string) bool {
	k, err := newKeyer(t.Schema(), columns)
	return err == nil && t.files != nil && k.same(t.keyer)
}

// KeyIsSet reports whether SetKey has succeeded, with or without columns.
func (t *Table) KeyIsSet() bool { return t.files != nil }

// Pending reports whether there is something to commit.
func (t *Table) Pending() bool {
	return t.segment != nil || t.stream != nil || len(t.news) > 0 || len(t.changed) > 0 || t.emptied
}

// Held returns about how much memory the changes take that are not committed.
func (t *Table) Held() int64 {
	n := int64(len(t.changed)) * 48
	if t.segment != nil {
		n += int64(t.segment.bytes)
	}
	return n
}

// Truncate deletes all rows that were there before.
func (t *Table) Truncate() {
	t.drop()
	t.emptied = true
}

// drop forgets the changes that are not committed.
func (t *Table) drop() {
	if t.segment != nil && t.segment.b != nil {
		t.segment.b.Release()
	}
	if t.stream != nil {
		t.stream.drop()
	}
	t.old.release()
	t.forgetNews()
	t.segment, t.stream, t.news, t.old, t.emptied, t.commit = nil, nil, nil, nil, false, ""
	clear(t.changed)
}

// Close frees everything. What was not committed is lost.
func (t *Table) Close() {
	t.upkeep.end()
	t.upkeep.cleaning.Wait()
	t.drop()
	t.forget(t.files)
	t.files = nil
}

// IsMissing reports whether an error says that there is no such table or namespace.
func IsMissing(err error) bool {
	return errors.Is(err, catalog.ErrNoSuchTable) || errors.Is(err, catalog.ErrNoSuchNamespace)
}
