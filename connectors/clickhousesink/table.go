package clickhousesink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// column is a column of a target table.
type column struct {
	name, text string
	defaultSQL string
	typ        coltype
	precision  tables.Precision
	sorting    bool // it is in ORDER BY
	fixed      bool // it is in a key of the table, so that the server refuses another type
	rounds     bool // it could not be widened, and the status says that it rounds values
	generated  bool // the server makes its values
	ephemeral  bool // no query can read it
}

// The columns that tell where the row of insert.mode=insert comes from.
const (
	topicColumn     = "_topic"
	partitionColumn = "_partition"
	rowColumn       = "_row" // of those that one message holds
)

// target is a table that is written to.
type target struct {
	name    string
	columns []column
	names   []string // of columns
	// The places of the columns that are the sink's own; -1: there is none.
	version, deleted, topic, partition, row int
	sorted                                  bool // it says what it is ordered by
	// shapes are those of source's tables whose columns it was made to have, places those that were only looked for. Both go with the columns.
	shapes, places map[*record.Table]*shape
	// told is how the server describes the columns; reads counts how often that was news.
	told  [][]string
	reads int
	// seen is when the columns were read. loses: a field had no column since they last changed.
	seen  time.Time
	loses bool
	// placing names the columns outside ORDER BY that partitions or the TTL read, as of placingSeen.
	placing     []string
	placingSeen time.Time
	// arranged are the columns that the config has added to ORDER BY. They do not count as sorting.
	arranged []int

	versions follow.Versions[string, row]
}

// lookAge is how long the sink leaves out a field before it checks whether somebody has added the
// column.
const lookAge = 5 * time.Second

// shape is a source's table as it fits a target.
type shape struct {
	src  *record.Table
	key  []int // in src
	read int   // of which time the target's columns are
	// at is the place in the source's rows of each column of the target; -1: the source does not have it.
	at []int
	// has tells which columns the source has: rows with the same can be inserted together.
	has string
	// identity are the columns by which the target knows a row: those of ORDER BY, or of the source's key.
	identity []int
	// lost are the source's columns that have no place.
	lost []int
	// checked are the target's columns that could change a value without an error.
	checked []int
	// numerics are the target's columns that round numbers without a precision.
	numerics []int
	// days are the target's Date32 columns that the sink widens for a date beyond their range.
	days []int
}

// maxShapes bounds the shapes that are remembered of each table (I8).
const maxShapes = 100

func (tgt *target) find(name string) int {
	if i := slices.IndexFunc(tgt.columns, func(c column) bool { return c.name == name }); i >= 0 {
		return i
	}
	return slices.IndexFunc(tgt.columns, func(c column) bool { return strings.EqualFold(c.name, name) })
}

// read reads the table's columns; none: there is no such table. What is known of them stays when they are as they were.
func (t *task) read(ctx context.Context, tgt *target) error {
	rows, err := t.db.query(ctx, "SELECT name, type, default_kind, toString(is_in_sorting_key), toString(is_in_sorting_key OR is_in_partition_key OR is_in_sampling_key), default_expression FROM system.columns WHERE database=currentDatabase() AND table="+literal(tgt.name))
	if err != nil {
		return fmt.Errorf("cannot read the columns of %s: %w", tgt.name, err)
	}
	for _, r := range rows {
		if len(r) != 6 {
			return errors.New("the server's response is not in the format that the query requested")
		}
	}
	tgt.seen = time.Now()
	if tgt.reads > 0 && slices.EqualFunc(rows, tgt.told, slices.Equal) {
		return nil
	}
	tgt.columns, tgt.shapes, tgt.places, tgt.sorted, tgt.told = nil, map[*record.Table]*shape{}, map[*record.Table]*shape{}, false, rows
	tgt.reads++
	tgt.loses, tgt.names = false, nil
	for _, r := range rows {
		c := column{name: r[0], text: r[1], typ: parseType(r[1]), sorting: r[3] == "1", fixed: r[4] == "1", generated: r[2] == "MATERIALIZED" || r[2] == "ALIAS"}
		tgt.sorted = tgt.sorted || c.sorting
		c.precision, c.defaultSQL, c.ephemeral = c.typ.precision(), r[5], r[2] == "EPHEMERAL"
		tgt.columns, tgt.names = append(tgt.columns, c), append(tgt.names, c.name)
	}
	own := func(name string) int {
		return slices.IndexFunc(tgt.columns, func(c column) bool { return c.name == name })
	}
	tgt.version, tgt.deleted, tgt.topic, tgt.partition, tgt.row = own(t.cfg.version), own(t.cfg.deleted), -1, -1, -1
	if t.cfg.mode.insert {
		tgt.topic, tgt.partition, tgt.row = own(topicColumn), own(partitionColumn), own(rowColumn)
	}
	tgt.placingSeen = time.Time{}
	return t.markArranged(ctx, tgt)
}

// target finds the table; with create it makes it when it is missing, else it returns nil.
func (t *task) target(ctx context.Context, name string, src *record.Table, create bool) (*target, error) {
	tgt := t.targets[name]
	if tgt != nil && (!tgt.loses || time.Since(tgt.seen) < lookAge) {
		return tgt, nil
	}
	if tgt == nil {
		tgt = &target{name: name}
	}
	if err := t.read(ctx, tgt); err != nil {
		return nil, err
	}
	delete(t.targets, name) // until the checks below have passed
	if len(tgt.columns) == 0 {
		if !create {
			return nil, nil
		}
		if !t.cfg.policy.Create {
			return nil, fmt.Errorf("table %s does not exist: create it, or set schema.evolution=evolve", name)
		}
		if err := t.follower.CheckAddition(name, ""); err != nil {
			return nil, err
		}
		q, err := t.designer.createSQL(name, src)
		if err != nil {
			return nil, err
		}
		if _, err := t.db.query(ctx, q); err != nil {
			return nil, fmt.Errorf("cannot create table %s: %w", name, err)
		}
		t.tc.Logger.Info("created table", "table", name)
		if err := t.read(ctx, tgt); err != nil {
			return nil, err
		}
	}
	if !t.cfg.mode.insert && tgt.version < 0 {
		return nil, fmt.Errorf("table %s lacks the version column %s: make it a ReplacingMergeTree(%[2]s) with %[2]s UInt64, set %s to the name of its version column, or append all changes with %s=insert", name, t.cfg.version, keyVersion, keyMode)
	}
	t.targets[name] = tgt
	return tgt, nil
}
