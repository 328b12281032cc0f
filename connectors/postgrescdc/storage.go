package postgrescdc

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

const (
	// tidRangesSince is the first major version that reads a range of ctid without a scan of the table.
	tidRangesSince = 14
	// scatteredPagesMin is the size from which on the order of a read matters.
	scatteredPagesMin = 256
	// The probe of a table's order reads probeRows neighbouring keys at each of probePlaces.
	probePlaces, probeRows = 3, 64
	// onlyTIDScans keeps the planner from other scans, which return rows in another order or read the
	// whole table. A chunk's sort must fit into work_mem.
	onlyTIDScans = "SET LOCAL enable_seqscan=off; SET LOCAL enable_indexscan=off; SET LOCAL enable_bitmapscan=off; " +
		"SET LOCAL enable_tidscan=on; SET LOCAL max_parallel_workers_per_gather=0; SET LOCAL work_mem='32MB';"
)

var _ snapshot.StorageReader[*reader] = (*snapshotConn)(nil)

// heap is a table or partition that stores rows.
type heap struct {
	// name is quoted.
	name string
	// file changes with each rewrite.
	oid, file uint32
	pages     int64
}

// address is the place of a row in storage order: by the OID of its heap, and then by its ctid.
type address struct {
	oid, file  uint32
	page, item uint32
}

// endPage is the page of an address behind all rows of its heap.
const endPage = math.MaxUint32

const addressFormat = "'%d %d (%d,%d)'"

func (a address) literal() string { return fmt.Sprintf(addressFormat, a.oid, a.file, a.page, a.item) }

func (a address) tid() string { return fmt.Sprintf("'(%d,%d)'::tid", a.page, a.item) }

// at returns the address of a row as a literal.
func (h heap) at(ctid []byte) string { return fmt.Sprintf("'%d %d %s'", h.oid, h.file, ctid) }

// heaps are those of one table, in the order of their OIDs.
type heaps []heap

// find returns the address of a literal, and the index of its heap. That is -1 if the heap is gone, or
// was rewritten.
func (all heaps) find(literal string) (a address, index int) {
	if _, err := fmt.Sscanf(literal, addressFormat, &a.oid, &a.file, &a.page, &a.item); err != nil {
		return a, -1
	}
	return a, slices.IndexFunc(all, func(h heap) bool { return h.oid == a.oid && h.file == a.file })
}

// heapRange is the part of a span in one heap.
type heapRange struct {
	heap
	// condition selects the range by ctid.
	condition string
}

// ranges splits a span by its heaps.
func (all heaps) ranges(sp *snapshot.Span) ([]heapRange, error) {
	lo, hi, first, last := address{}, address{page: endPage}, 0, len(all)-1
	if len(sp.Lo) > 0 {
		lo, first = all.find(sp.Lo[0])
	}
	if len(sp.Hi) > 0 {
		hi, last = all.find(sp.Hi[0])
	}
	if first < 0 || last < 0 {
		return nil, snapshot.ErrOutdated
	}
	if lo.page == endPage {
		lo, first = address{}, first+1
	}
	var out []heapRange
	for i := first; i <= last; i++ {
		part := heapRange{heap: all[i], condition: "ctid > " + lo.tid()}
		if i == last && hi.page != endPage {
			part.condition += " AND ctid <= " + hi.tid()
		}
		out, lo = append(out, part), address{}
	}
	return out, nil
}

// Storage implements snapshot.StorageReader. It reads partitions by their own names, which needs
// privileges on them. A ctid needs the privilege on the whole table.
func (c *snapshotConn) Storage(ctx context.Context, r *reader) (*snapshot.Storage[*reader], error) {
	if c.major() < tidRangesSince || !c.set.allowsStorageOrder(r.id) {
		return nil, nil
	}
	rows, err := c.query(ctx, fmt.Sprintf(`SELECT format('%%I.%%I', n.nspname, c.relname), c.oid,
		pg_relation_filenode(c.oid), pg_relation_size(c.oid)/current_setting('block_size')::int8,
		c.relam=(SELECT oid FROM pg_am WHERE amname='heap') AND has_table_privilege(c.oid, 'SELECT')
			AND has_schema_privilege(n.oid, 'USAGE') AND NOT row_security_active(c.oid)
			AND (SELECT pubinsert AND pubupdate FROM pg_publication WHERE pubname=%s)
		FROM pg_class c JOIN pg_namespace n ON n.oid=c.relnamespace
		WHERE c.relkind<>'p' AND c.oid IN (SELECT %[2]d::oid UNION SELECT relid FROM pg_partition_tree(%[2]d::oid))
		ORDER BY c.oid`, quoteText(c.set.publication), r.oid))
	isUnfit := func(row []string) bool { return row[4] != "t" }
	if err != nil || len(rows) == 0 || slices.ContainsFunc(rows, isUnfit) {
		return nil, changed(err)
	}
	stored := *r
	for _, row := range rows {
		h := heap{name: row[0], oid: oidOf(row[1]), file: oidOf(row[2]), pages: atoi(row[3])}
		stored.heaps = append(stored.heaps, h)
	}
	return &snapshot.Storage[*reader]{Of: &stored, Has: func(literal string) bool {
		_, index := stored.heaps.find(literal)
		return index >= 0
	}}, nil
}

// allowsStorageOrder reports whether the config lets the stream emit each row that moves, as a whole.
// With Shape.UpdateKeys, a row could get another key without its large values just after the load.
func (s *settings) allowsStorageOrder(id tableID) bool {
	skipsMoves := s.SkipCreate || s.SkipUpdate || s.Shape.SkipUnchanged
	return !s.readsByKey && !skipsMoves && !s.Shape.UpdateKeys && s.Overrides[id.String()] == ""
}

// IsScattered implements snapshot.StorageReader. It counts the pages of some neighbouring keys in the
// largest heap. The planner's statistics may be missing, and cover only single columns.
func (c *snapshotConn) IsScattered(ctx context.Context, r *reader) (bool, error) {
	largest, pages := r.heaps[0], int64(0)
	for _, h := range r.heaps {
		if pages += h.pages; h.pages > largest.pages {
			largest = h
		}
	}
	if pages < scatteredPagesMin || r.shape.keys.asText { // without its index, each chunk scans the table
		return pages >= scatteredPagesMin, nil
	}
	from, err := c.chunkConn(ctx)
	if err != nil {
		return false, err
	}
	var probes []string
	for place := range int64(probePlaces) {
		start := address{page: uint32(largest.pages * (2*place + 1) / (2 * probePlaces))}
		probes = append(probes, fmt.Sprintf(`SELECT
			(SELECT count(DISTINCT (ctid::text::point)[0]) FROM (SELECT ctid FROM ONLY %[1]s
				WHERE (%[2]s) >= (SELECT %[2]s FROM ONLY %[1]s WHERE ctid > %[3]s LIMIT 1)
				ORDER BY %[2]s LIMIT %[4]d) k),
			(SELECT count(DISTINCT (ctid::text::point)[0]) FROM (SELECT ctid FROM ONLY %[1]s
				WHERE ctid > %[3]s LIMIT %[4]d) s)`, largest.name, r.comparedKey(), start.tid(), probeRows))
	}
	rows, err := from.query(ctx, beginChunk+"; SET LOCAL enable_seqscan=off; SET LOCAL enable_bitmapscan=off;"+
		r.shape.keys.setPath+strings.Join(probes, " UNION ALL ")+"; COMMIT")
	var byKey, byStorage int64
	for _, row := range rows {
		byKey, byStorage = byKey+atoi(row[0]), byStorage+atoi(row[1])
	}
	return byKey > 2*(byStorage+probePlaces), changed(err)
}

// query returns the statements that select columns of a range, within a transaction. The first locks the
// heap, and the second returns a row without columns if the heap was rewritten or replaced.
func (part heapRange) query(r *reader, columns string) string {
	condition := part.condition
	if r.published != "" {
		condition += " AND (" + r.published + ")"
	}
	return fmt.Sprintf(`SELECT FROM ONLY %[1]s LIMIT 0;
		SELECT WHERE %[2]s::regclass::oid<>%[3]d::oid OR pg_relation_filenode(%[3]d::oid)<>%[4]d::oid;
		%[5]s SELECT %[6]s FROM ONLY %[1]s WHERE %[7]s`,
		part.name, quoteText(part.name), part.oid, part.file, onlyTIDScans, columns, condition)
}

// streamRange is stream for the result of heapRange.query.
func (c *conn) streamRange(ctx context.Context, sql string, each func(vals [][]byte) error) error {
	return c.stream(ctx, sql, func(vals [][]byte) error {
		if len(vals) == 0 {
			return snapshot.ErrOutdated
		}
		return each(vals)
	})
}

// storedBound is Bound in storage order. A span ends with its first heap at the latest. Counting rows
// visits each page a second time, but needs no estimate for a table that is bloated or not analysed.
func (c *conn) storedBound(ctx context.Context, r *reader, sp *snapshot.Span, rows int) (bound []string, err error) {
	parts, err := r.heaps.ranges(sp)
	if err != nil || len(parts) == 0 {
		return nil, err
	}
	part := parts[0]
	if len(parts) > 1 {
		bound = []string{address{oid: part.oid, file: part.file, page: endPage}.literal()}
	}
	sql := beginChunk + ";" + part.query(r, "ctid") + " LIMIT 1 OFFSET " + strconv.Itoa(rows-1) + "; COMMIT"
	err = c.streamRange(ctx, sql, func(vals [][]byte) error {
		bound = []string{part.at(vals[0])}
		return nil
	})
	return bound, changed(err)
}

// storedRows reads a span in storage order, and ends the open transaction. each gets the reader's
// columns and the ctid, and a function that makes the row's bound of them.
func (c *conn) storedRows(
	ctx context.Context, r *reader, sp *snapshot.Span, each func([][]byte, func([][]byte) []string) error,
) error {
	parts, err := r.heaps.ranges(sp)
	if err != nil {
		return err
	}
	if len(parts) == 0 {
		return c.exec(ctx, "COMMIT")
	}
	for i, part := range parts {
		sql := part.query(r, r.selected+",ctid") + " ORDER BY ctid"
		if i == len(parts)-1 {
			sql += "; COMMIT"
		}
		bound := func(vals [][]byte) []string { return []string{part.at(vals[len(vals)-1])} }
		if err := c.streamRange(ctx, sql, func(vals [][]byte) error { return each(vals, bound) }); err != nil {
			return err
		}
	}
	return nil
}
