package postgrescdc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// survey is one consistent reading of the catalog and the publication. It needs no privileges. Of the user's tables it
// locks only partitions that were attached or seem empty, to read their size.
type survey struct {
	info     *serverInfo
	problems cdc.Refusals // of the server and the publication
	// tables are the tables that the config captures, also those that the publication lacks.
	tables map[uint32]*surveyed
	// from is a position of the log from before the reading. The survey sees all earlier commits.
	from lsn
	// visible tells which later commits it sees.
	visible *visibility
	// newest is the highest OID of all tables of the database.
	newest uint32
	// number orders the surveys of a task.
	number uint64
	took   time.Duration
	// expected are the tables that the connector has announced in its offset.
	expected []tableID
	// described is snapshot.Version from before the reading.
	described uint64
	// inserts is the OID of the publication of inserts, or 0.
	inserts uint32
	// changes has the result of changeCounts for the tables that reach a target of events.
	changes map[uint32]int64
	// followsRenames means that the sinks get the changes under all names of a table in one order.
	followsRenames bool
	// horizon is the result of horizonSQL, or 0 without partitions. empty has those of isEmptySQL.
	horizon int64
	empty   map[uint32]bool
	// survived has the rewritten partitions that have kept their rows.
	survived map[uint32]bool
}

// surveyed is a table of a survey.
type surveyed struct {
	tableState
	// published is also set for a table that the connector polls.
	published, polled bool
	readable          bool
	// denied are the captured columns that the user may not read.
	denied     []string
	deferrable bool
	// native means that the publication has had the table since its creation.
	native bool
	// holes means that columns were dropped.
	holes bool
	// loaded are the partitions that were attached, not created in place, and that have rows.
	loaded map[uint32]bool
}

// complete reports whether the publication sends all row changes, so that the tables can be compared with earlier ones.
func (v *survey) complete() bool {
	pub := v.info.pub
	return pub != nil && pub.insert && pub.update && pub.del
}

// saw reports whether the survey was taken after the transaction of a sighting.
func (v *survey) saw(s *sighting) bool { return s.At < v.from || v.visible.sees([]uint32{s.XID}) }

// survey reads the catalog. known are the partitions whose size nobody needs; nil means all.
func (s *settings) survey(ctx context.Context, c *conn, known map[uint32]bool) (*survey, error) {
	row, err := c.one(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN '0/0' ELSE pg_current_wal_flush_lsn() END")
	if err != nil {
		return nil, err
	}
	v := &survey{
		tables: map[uint32]*surveyed{}, empty: map[uint32]bool{}, followsRenames: s.TableEvents && s.Shape.Stream,
	}
	if v.from, err = parseLSN(row[0]); err != nil {
		return nil, err
	}
	row, err = c.one(ctx, beginFrozen+"; SELECT coalesce(max(oid), 0), txid_current_snapshot() FROM pg_class "+
		"WHERE relkind IN ('r','p') AND relpersistence<>'t'")
	if err != nil {
		return nil, err
	}
	v.newest = oidOf(row[0])
	if v.visible, err = parseVisibility(row[1]); err != nil {
		return nil, err
	}
	if v.info, v.problems, err = s.inspect(ctx, c); err != nil {
		return nil, err
	}
	for _, t := range s.wanted(v.info) {
		v.add(s, t)
	}
	for _, t := range v.info.tables {
		if _, ok := v.info.have[t.id]; ok { // with publish_via_partition_root, a partition can be published alone
			v.add(s, t)
		}
	}
	if list := oidArray(maps.Keys(v.tables)); len(v.tables) > 0 {
		if err := v.readColumns(ctx, c, list); err != nil {
			return nil, err
		}
		if err := v.readKeys(ctx, c, list); err != nil {
			return nil, err
		}
		if err := v.readMembership(ctx, c, list); err != nil {
			return nil, err
		}
		if err := v.readPartitions(ctx, c, list, known); err != nil {
			return nil, err
		}
	}
	if len(s.eventTables) > 0 {
		v.changes, err = c.changeCounts(ctx, slices.Collect(maps.Keys(v.tables))...)
		if err != nil {
			return nil, err
		}
	}
	if s.TableEvents {
		if err := v.readDeclarations(ctx, c); err != nil {
			return nil, err
		}
	}
	return v, c.exec(ctx, "COMMIT")
}

func (v *survey) readDeclarations(ctx context.Context, c *conn) error {
	rows, err := c.query(ctx, declarationsSQL)
	for _, r := range rows {
		if t := v.tables[oidOf(r[0])]; t != nil {
			t.Declarations = r[1]
		}
	}
	return err
}

func oidOf(text string) uint32 { return uint32(atoi(text)) }

func (v *survey) add(s *settings, t found) {
	if !s.filter.table(t.id) {
		return
	}
	state := tableState{Schema: t.id.schema, Name: t.id.name, OID: t.oid, File: t.file, Toast: t.toast}
	_, published := v.info.have[t.id]
	if pub := v.info.pub; pub != nil {
		state.Publication, state.Options = pub.version, fmt.Sprint(pub.owner, pub.viaRoot, pub.generated)
	}
	polled := t.polled && !published
	if polled {
		state.Via = []string{viaPolls}
	}
	v.tables[t.oid] = &surveyed{
		tableState: state, published: published || polled, polled: polled, readable: t.readable && !t.hidden,
	}
}

// labelsSQL lists the parts of a type that decide the text of stored values and can change without a rewrite: the
// labels of enums and the attributes of composite types. OIDs below 16384 are built in. A label's xmin shows a rename
// that was undone between two surveys.
const labelsSQL = `WITH RECURSIVE used(root, typ) AS (
	SELECT atttypid, atttypid FROM pg_attribute WHERE attrelid=ANY(%s) AND attnum>0 AND atttypid>=16384
	UNION SELECT root, part.typ FROM used JOIN pg_type t ON t.oid=used.typ, LATERAL (
		SELECT t.typbasetype UNION ALL SELECT t.typelem UNION ALL SELECT rngsubtype FROM pg_range WHERE rngtypid=t.oid
		UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid=t.typrelid AND attnum>0) part(typ)
	WHERE part.typ>=16384)
SELECT root, e.oid, e.enumlabel || '@' || e.xmin FROM used JOIN pg_enum e ON e.enumtypid=typ
UNION ALL SELECT root, t.oid, (SELECT string_agg(attnum::text, ',' ORDER BY attnum) FROM pg_attribute
	WHERE attrelid=t.typrelid AND attnum>0 AND NOT attisdropped) FROM used JOIN pg_type t ON t.oid=typ AND t.typtype='c'`

func (v *survey) readColumns(ctx context.Context, c *conn, oids string) error {
	rows, err := c.query(ctx, fmt.Sprintf(labelsSQL, oids))
	if err != nil {
		return err
	}
	labels := map[uint32]map[uint32]string{}
	for _, r := range rows {
		if labels[oidOf(r[0])] == nil {
			labels[oidOf(r[0])] = map[uint32]string{}
		}
		labels[oidOf(r[0])][oidOf(r[1])] = r[2]
	}
	// pg_get_expr would lock the table if it got its OID. Only the expressions of generated columns need it.
	rows, err = c.query(ctx, fmt.Sprintf(`SELECT a.attrelid, a.attisdropped, a.attnum, a.attname, a.atttypid, a.attnotnull,
		a.xmin, %[1]s, CASE WHEN NOT %[1]s THEN pg_get_expr(d.adbin, 0) END,
		has_column_privilege(a.attrelid, a.attnum, 'SELECT')
		FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid=a.attrelid AND d.adnum=a.attnum
		WHERE a.attrelid=ANY(%[2]s) AND a.attnum>0 ORDER BY 1, 3`, c.generatedSQL(), oids))
	for _, r := range rows {
		t := v.tables[oidOf(r[0])]
		if r[1] == "t" {
			t.holes = true
			continue
		}
		col := columnState{
			Number: int(atoi(r[2])), Name: r[3], Type: oidOf(r[4]), NotNull: r[5] == "t", Version: oidOf(r[6]),
			Default: r[8], Labels: labels[oidOf(r[4])],
		}
		names := v.info.have[t.id()].columns
		named := slices.Contains(names, col.Name)
		col.Hidden = len(names) > 0 && !named || r[7] == "t" && (!named || c.major() < generatedSince)
		if r[9] == "f" {
			t.denied = append(t.denied, col.Name)
		}
		t.Columns = append(t.Columns, col)
	}
	return err
}

// readKeys also applies the filter of columns, which leaves the key alone.
func (v *survey) readKeys(ctx context.Context, c *conn, oids string) error {
	all, err := c.keys(ctx, oids)
	if err != nil {
		return err
	}
	for oid, t := range v.tables {
		keys := all[oid]
		t.Primary, t.Unique, t.Index, t.deferrable = keys.key, keys.unique, keys.index, keys.deferrable
		key := keys.key
		if len(key) == 0 {
			key = keys.index
		}
		table, numbers := &record.Table{Database: t.Schema, Name: t.Name}, []int(nil)
		for i := range t.Columns {
			col := &t.Columns[i]
			isKey := slices.Contains(key, col.Name)
			if col.Hidden = col.Hidden || !isKey && !c.set.filter.Column(t.Schema, t.Name, col.Name); col.Hidden {
				continue
			}
			if isKey {
				table.Key = append(table.Key, len(numbers))
			}
			table.Columns, numbers = append(table.Columns, record.Column{Name: col.Name}), append(numbers, col.Number)
		}
		table.MessageKey, _ = c.set.Shape.MessageKey(table, keys.unique) // the stream and the snapshot report the error
		for _, at := range table.RecordKey() {
			t.Key = append(t.Key, numbers[at])
		}
		own := c.set.Overrides[t.id().String()] != "" // it may read from elsewhere
		t.denied = slices.DeleteFunc(t.denied, func(name string) bool { return own || t.column(name).Hidden })
		t.readable = t.readable && len(t.denied) == 0
	}
	return nil
}

// sameCommandSQL is a condition: the catalog row with the given alias has not changed since the command that created
// the table with the given OID. No statement changes the row of the system column ctid.
func sameCommandSQL(alias, oid string) string {
	return fmt.Sprintf("EXISTS (SELECT FROM pg_attribute born WHERE born.attrelid=%[2]s AND born.attnum=-1 "+
		"AND born.xmin=%[1]s.xmin AND born.cmin=%[1]s.cmin)", alias, oid)
}

// inPlaceSQL is a condition: the table was created as a partition. ATTACH PARTITION updates the rows of all columns.
func inPlaceSQL(oid string) string {
	return fmt.Sprintf("EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid=%s AND a.attnum>0 AND NOT a.attisdropped AND %s)",
		oid, sameCommandSQL("a", oid))
}

// readMembership finds the catalog rows through which the publication has each table: its own, those of the
// partitioned tables above it, and those of their schemas.
func (v *survey) readMembership(ctx context.Context, c *conn, oids string) error {
	pub := v.info.pub
	if pub == nil {
		return nil
	}
	if pub.all {
		for _, t := range v.tables {
			t.Via, t.native = []string{viaAll + strconv.FormatUint(uint64(pub.oid), 10)}, pub.oid < t.OID
		}
		return nil
	}
	sql := fmt.Sprintf(`WITH RECURSIVE up(tbl, oid, path, native) AS (SELECT o, o, '', true FROM unnest(%s) o
		UNION ALL SELECT tbl, i.inhparent, path || '/' || i.xmin::text, native AND %s
		FROM up JOIN pg_class c ON c.oid=up.oid AND c.relispartition JOIN pg_inherits i ON i.inhrelid=up.oid)
		SELECT tbl, '%s' || r.oid || path, native AND r.oid<tbl
		FROM up JOIN pg_publication_rel r ON r.prrelid=up.oid AND r.prpubid=%d`,
		oids, inPlaceSQL("up.oid"), viaTable, pub.oid)
	if pub.schemas {
		sql += fmt.Sprintf(` UNION ALL SELECT tbl, '%s' || n.oid || ':' || d.xmin::text || path, native AND n.oid<tbl AND %s
			FROM up JOIN pg_depend d ON d.classid='pg_class'::regclass AND d.objid=up.oid
			AND d.refclassid='pg_namespace'::regclass
			JOIN pg_publication_namespace n ON n.pnnspid=d.refobjid AND n.pnpubid=%d`,
			viaSchema, sameCommandSQL("d", "up.oid"), pub.oid)
	}
	rows, err := c.query(ctx, sql+" ORDER BY 1, 2")
	for _, r := range rows {
		t := v.tables[oidOf(r[0])]
		t.Via, t.native = append(t.Via, r[1]), t.native || r[2] == "t"
	}
	return err
}

// readPartitions lists the partitions that hold the rows of partitioned tables.
func (v *survey) readPartitions(ctx context.Context, c *conn, oids string, known map[uint32]bool) error {
	if !c.set.root(v.info) {
		return nil
	}
	rows, err := c.query(ctx, fmt.Sprintf(`WITH RECURSIVE down(tbl, oid, path, native) AS (
		SELECT o, o, '', true FROM unnest(%s) o
		UNION ALL SELECT tbl, i.inhrelid, path || '/' || i.xmin::text, native AND %s
		FROM down JOIN pg_class p ON p.oid=down.oid AND p.relkind='p' JOIN pg_inherits i ON i.inhparent=down.oid)
		SELECT tbl, c.oid, c.relfilenode, path, native, %s FROM down JOIN pg_class c USING (oid)
		WHERE c.relkind='r' AND c.oid<>tbl`, oids, inPlaceSQL("i.inhrelid"), isEmptySQL))
	if err != nil || len(rows) == 0 {
		return err
	}
	horizon, err := c.one(ctx, horizonSQL)
	if err != nil {
		return err
	}
	v.horizon = atoi(horizon[0])
	for _, r := range rows {
		t, oid := v.tables[oidOf(r[0])], oidOf(r[1])
		if t.Parts == nil {
			t.Parts, t.loaded = map[uint32]partState{}, map[uint32]bool{}
		}
		t.Parts[oid] = partState{File: oidOf(r[2]), Path: r[3]}
		if r[5] != "" {
			v.empty[oid] = r[5] == "t"
		}
		if r[4] == "t" && oidOf(r[2]) == oid || known == nil || known[oid] {
			continue
		}
		// Tools such as pg_partman attach empty tables, which need no snapshot.
		size, err := c.one(ctx, fmt.Sprintf("SELECT pg_relation_size(%d::oid)", oid))
		if err != nil {
			return err
		}
		t.loaded[oid] = size[0] != "0"
	}
	return nil
}
