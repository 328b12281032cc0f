package postgrescdc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
)

// reader reads one table's rows into batches.
type reader struct {
	id    tableID
	shape *shape
	// columns are those that are read, in the order of the emitted row.
	columns []*column
	// selected lists them, and sel selects them from the table.
	selected, sel string
	key           []int // in the emitted row
	// keySel and from select keys alone.
	keySel, from string
	// published is the publication's condition on the rows.
	published string
	// oid and definition identify the table as it was looked up; see conn.lock.
	oid        uint32
	definition string
	polled     bool
	// isNew means that the rows are the inserts of a new table. audit is nil unless the table is
	// watched.
	isNew bool
	audit *audit
	// heaps is nil unless spans are ranges of storage; see storage.go.
	heaps heaps
}

// lookedUp is a table as the catalog and the publication have it. Each part may be nil.
type lookedUp struct {
	cat        *catalogTable
	pub        *publishedTable
	definition *connectors.TableDefinition
}

// Preload implements snapshot.Preloader. All parts come from one snapshot of the catalog. Otherwise
// a table could lose a column or an index that a statement renames meanwhile.
func (c *snapshotConn) Preload(ctx context.Context, ids []tableID) (err error) {
	defer func() { err = cmp.Or(err, c.exec(ctx, "ROLLBACK")) }()
	tables, err := c.beginCatalogs(ctx, "(n.nspname, c.relname) IN "+nameList(ids))
	if err != nil {
		return err
	}
	published, err := c.publishedAmong(ctx, tables)
	if err != nil {
		return err
	}
	var definitions map[uint32]*connectors.TableDefinition
	if c.defines {
		if definitions, err = c.definitions(ctx, tables); err != nil {
			return connectors.Retriable(err) // deparsing fails in many ways for an object that is being dropped
		}
	}
	if c.loaded == nil {
		c.loaded = map[tableID]*lookedUp{}
	}
	for oid, t := range tables {
		c.loaded[t.id] = &lookedUp{cat: t, definition: definitions[oid]}
	}
	for i, pub := range published {
		if t := c.loaded[pub.id]; t != nil {
			t.pub = &published[i]
		}
	}
	return nil
}

// publishedAmong is published for some tables. The server computes pg_publication_tables for the whole publication, so
// it is asked only about tables that the publication does not list plainly.
func (c *conn) publishedAmong(ctx context.Context, tables map[uint32]*catalogTable) (out []publishedTable, err error) {
	plain := "true"
	if c.major() >= 15 {
		plain = "prqual IS NULL AND prattrs IS NULL"
	}
	rows, err := c.query(ctx, fmt.Sprintf(`SELECT prrelid FROM pg_publication_rel JOIN pg_class c ON c.oid=prrelid
		WHERE prpubid=(SELECT oid FROM pg_publication WHERE pubname=%s) AND prrelid=ANY(%s)
		AND c.relkind='r' AND NOT c.relispartition AND %s`,
		quoteText(c.set.publication), oidArray(maps.Keys(tables)), plain))
	listed := map[uint32]bool{}
	for _, r := range rows {
		listed[oidOf(r[0])] = true
	}
	var others []tableID
	for oid, t := range tables {
		if listed[oid] && !slices.ContainsFunc(t.columns, func(c record.Column) bool { return c.Generated }) {
			out = append(out, publishedTable{id: t.id})
		} else {
			others = append(others, t.id)
		}
	}
	if err != nil || len(others) == 0 {
		return out, err
	}
	rest, err := c.published(ctx, c.set.publication, others)
	return append(out, rest...), err
}

// Table implements snapshot.Conn.
func (c *snapshotConn) Table(ctx context.Context, id tableID, partial bool) (*snapshot.Table[*reader], error) {
	set := c.s.set
	if !set.filter.table(id) { // it was asked for, and then taken off the list
		return nil, nil
	}
	if c.loaded[id] == nil {
		if err := c.Preload(ctx, []tableID{id}); err != nil {
			return nil, err
		}
	}
	t := c.loaded[id]
	if delete(c.loaded, id); t == nil {
		return nil, c.moved(ctx, id)
	}
	cat, pub := t.cat, cmp.Or(t.pub, &publishedTable{})
	polled := t.pub == nil && c.s.polls.tables()[cat.oid] != nil
	if t.pub == nil && !polled && !c.s.unpublished {
		return nil, nil
	}
	if !partial { // all rows are read, those that were there before the column, too
		for i := range cat.columns {
			cat.columns[i].Added, cat.columns[i].Filled = false, nil
		}
	}
	sc := &schema{set: set, envelope: c.s.schema.envelope}
	m, columns := cat.asRelation(pub.columns)
	sh := &shape{id: id, captured: true, handle: handleOf(cat.oid)}
	if err := sc.build(sh, cat, sc.withGenerated(sh, cat, columns), m); err != nil {
		return nil, err
	}
	out := c.newReader(sh, cat, pub.filter, polled)
	isNew, err := c.readsAsInserts(ctx, cat.oid)
	if err != nil {
		return nil, err
	}
	if isNew { // it is read like a published table without a key
		out.Key, out.Polled, out.AsChanges = 0, false, true
		out.Of.key, out.Of.polled, out.Of.isNew = nil, false, true
	}
	if out.Storage, out.Definition = cat.storage, t.definition; c.defines {
		cdc.Restrict(out.Definition, sh.table)
	}
	return out, nil
}

// newReader prepares the statements that read a table. filter is the publication's condition.
func (c *snapshotConn) newReader(sh *shape, cat *catalogTable, filter string, polled bool) *snapshot.Table[*reader] {
	id, set := sh.id, c.set
	r := &reader{id: id, shape: sh, from: sh.from, published: filter, polled: polled}
	if !polled {
		r.key = sh.table.Key
	}
	r.oid, r.definition = cat.oid, cat.definition
	if own := set.Overrides[id.String()]; own != "" {
		r.from = "(" + own + ") AS own"
	}
	var cols []string
	for i := range sh.columns {
		if c := &sh.columns[i]; c.out >= 0 {
			r.columns = append(r.columns, c)
			cols = append(cols, quoteName(c.col.Name))
		}
	}
	r.selected = strings.Join(cols, ",")
	r.sel = "SELECT " + r.selected + " FROM " + r.from
	keys := make([]string, len(r.key))
	for i, k := range r.key {
		keys[i] = cols[k]
	}
	r.keySel = "SELECT " + strings.Join(keys, ",") + " FROM " + r.from
	order := []string{strconv.FormatUint(uint64(cat.oid), 10)} // another table of the same name is read from its beginning
	for _, k := range r.key {
		order = append(order, sh.table.Columns[k].Name+" "+sh.table.Columns[k].Type)
	}
	if sh.keys.asText {
		order = append(order, "as text")
		c.s.log.Warn("the snapshot cannot use the index of a key, and is slow; grant USAGE on the schema of the key's type",
			"table", id)
	}
	return &snapshot.Table[*reader]{
		Of: r, Key: len(r.key), Order: strings.Join(order, ","), RowBytes: cat.rowBytes, Version: cat.definition,
		Identified: len(sh.table.RecordKey()) > 0, Polled: polled, Description: sh.description(),
	}
}

// moved looks whether a table that is not there has another name now. The log tells nothing of that, and the publication goes with the table.
func (c *snapshotConn) moved(ctx context.Context, id tableID) error {
	oid := c.s.oids[id]
	if oid == 0 || c.set.TableEvents && c.set.ReadsNew() { // the next description requests the rows
		return nil
	}
	now, err := c.catalog(ctx, id, oid)
	if err != nil || now == nil || !c.s.set.filter.table(now.id) {
		return err
	}
	return c.s.snap.Do(ctx, func() {
		if !c.s.snap.Reading(id) { // the table is only being described; the watcher requests its rows
			return
		}
		known := c.s.known.byOID[oid]
		if known != nil && c.s.known.byName[now.id] == nil { // the watcher need not request the rows again
			renamed := *known
			renamed.Schema, renamed.Name = now.id.schema, now.id.name
			c.s.known.put(&renamed)
			c.s.adopted = c.s.surveyed.Load() + 1 // earlier surveys may have the old name
		} else if c.s.set.ReadsNew() {
			return
		}
		c.s.published[now.id] = true
		c.s.snap.Moved(id, now.id)
	})
}

// asRelation describes the table as the log would. names are the published columns; empty means all that are not
// generated.
func (t *catalogTable) asRelation(names []string) (*relationMsg, []record.Column) {
	m := &relationMsg{id: t.oid, schema: t.id.schema, name: t.id.name, identity: t.identity}
	var columns []record.Column
	for _, c := range t.columns {
		named := slices.Contains(names, c.Name)
		if len(names) > 0 && !named || c.Generated && !(named && t.sendsGenerated) {
			continue
		}
		key := t.identity == 'f' || t.identity == 'd' && slices.Contains(t.key, c.Name) || t.identity == 'i' && slices.Contains(t.index, c.Name)
		m.columns = append(m.columns, relationColumn{key: key, name: c.Name})
		columns = append(columns, c)
	}
	return m, columns
}

// visibility says which transactions a snapshot sees: those before max, but for those that run.
type visibility struct {
	min, max uint64
	running  map[uint32]struct{}
}

// parseVisibility reads xmin:xmax:xid,xid.
func parseVisibility(text string) (*visibility, error) {
	parts := strings.Split(text, ":")
	if len(parts) != 3 {
		return nil, fmt.Errorf("%q is not a transaction snapshot", text)
	}
	v := &visibility{running: map[uint32]struct{}{}}
	var err1, err2 error
	v.min, err1 = strconv.ParseUint(parts[0], 10, 64)
	v.max, err2 = strconv.ParseUint(parts[1], 10, 64)
	if err1 != nil || err2 != nil {
		return nil, fmt.Errorf("%q is not a transaction snapshot", text)
	}
	if parts[2] != "" {
		for x := range strings.SplitSeq(parts[2], ",") {
			v.running[uint32(atoi(x))] = struct{}{}
		}
	}
	return v, nil
}

// unseen is more than there are transactions between the first that a snapshot does not see and the newest one.
const unseen = 1 << 24

// sees reports whether all of the transactions are visible. The log has the low half of their numbers only: one that is not among those right behind max is
// an old one, however many have come since.
func (v *visibility) sees(xids []uint32) bool {
	for _, x := range xids {
		if _, runs := v.running[x]; runs || x-uint32(v.max) < unseen {
			return false
		}
	}
	return true
}

// flushLogSQL commits a transaction that changes nothing, and so writes the log to disk.
const flushLogSQL = "SET synchronous_commit=local; SELECT pg_logical_emit_message(true, 'millrace', '')"

// logEnd is a place of the log behind all that any snapshot taken before has seen, and up to which the log is on the disk: the stream gets no
// further.
func (c *conn) logEnd(ctx context.Context) (lsn, error) {
	var end lsn
	for try := 0; ; try++ {
		row, err := c.one(ctx, "SELECT pg_current_wal_insert_lsn(), pg_current_wal_flush_lsn()")
		if err != nil {
			return 0, err
		}
		inserted, err1 := parseLSN(row[0])
		flushed, err2 := parseLSN(row[1])
		if end = cmp.Or(end, inserted); flushed >= end || err1 != nil || err2 != nil {
			return end, errors.Join(err1, err2)
		}
		if try == 2 { // without a synchronous commit, the end stays unwritten for long: our own commit writes it
			err = c.exec(ctx, flushLogSQL)
		} else {
			err = backoff.Sleep(ctx, time.Duration(min(try+1, 5))*time.Millisecond)
		}
		if err != nil {
			return 0, err
		}
	}
}

func (r *reader) orderBy() string {
	if len(r.key) == 0 {
		return ""
	}
	return " ORDER BY " + r.comparedKey()
}

// comparedKey lists the key's columns as statements compare them.
func (r *reader) comparedKey() string {
	cols := make([]string, len(r.key))
	for i, k := range r.key {
		cols[i] = r.shape.keys.column(r.shape.table.Columns[k].Name)
	}
	return strings.Join(cols, ",")
}

// where selects the rows of a span: (a,b) > (x,y), for which the server uses the index.
func (r *reader) where(s *snapshot.Span) string {
	var all []string
	for _, own := range []string{s.Where, r.published} {
		if own != "" {
			all = append(all, "("+own+")")
		}
	}
	side := func(bound []string, op string) {
		if len(bound) == 0 {
			return
		}
		all = append(all, "("+r.comparedKey()+")"+op+"("+strings.Join(bound, ",")+")")
	}
	side(s.Lo, " > ")
	side(s.Hi, " <= ")
	if len(all) == 0 {
		return ""
	}
	return " WHERE " + strings.Join(all, " AND ")
}

// keyOf returns the literals of a row's key.
func (r *reader) keyOf(vals [][]byte) (key []string) {
	for _, at := range r.key {
		key = append(key, literalOf(vals[at]))
	}
	return key
}

// literalOf writes a key's value as SQL; literal must match what it returns.
func literalOf(text []byte) string { return quoteText(string(text)) }

// readAt is the source of rows that are read when the stream is at a place of the log.
func readAt(at lsn) record.Source {
	return record.Source{TimeMS: time.Now().UnixMilli(), Snapshot: true, Pos: uint64(at)}
}

// row adds a row of an answer to the batch.
func (r *reader) row(vals [][]byte, b *cdc.Batch, src *record.Source) error {
	row := record.Row(b.Datums.Take(len(vals)))
	for i, v := range vals {
		c := r.columns[i]
		if v == nil {
			row[i] = c.null(b)
			continue
		}
		d, err := c.datum(v, b)
		if err != nil {
			return fmt.Errorf("table %s: %w", r.id, err)
		}
		row[i] = d
		b.Size += len(d.B)
	}
	b.Size += len(vals)*cdc.DatumBytes + cdc.EventBytes
	if r.isNew {
		r.addInsert(row, b, src)
	} else {
		b.Add(r.shape.topic, r.shape.table, record.OpRead, nil, row, src)
	}
	if r.audit != nil {
		r.audit.found.add(contentOf(r.shape, row))
	}
	return nil
}

// createSlot makes a slot and returns its place and the name of the snapshot that goes with it.
func (c *conn) createSlot(ctx context.Context, slot, options string) (at lsn, snapshot string, err error) {
	row, err := c.one(ctx, "CREATE_REPLICATION_SLOT "+quoteName(slot)+" "+options)
	if err != nil {
		return 0, "", err
	}
	if len(row) < 3 {
		return 0, "", connectors.Retriable(fmt.Errorf("create slot %s: the server answered %q", slot, row))
	}
	at, err = parseLSN(row[1])
	return at, row[2], err
}
