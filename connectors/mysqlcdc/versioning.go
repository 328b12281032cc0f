package mysqlcdc

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// MariaDB logs the history of a table WITH SYSTEM VERSIONING like its rows. Each row has the end of
// its period, which is the end of time for a current row. A DELETE only sets that end. The source
// copies the current rows, as a plain SELECT returns them.

// implicitRowEnd is the period's column in a table that declares none. Only the log has it, and
// before it the column of the period's start.
const implicitRowEnd = "row_end"

// isEndOfTime reports whether a row with this end of its period is current. The limit of TIMESTAMP
// is higher since MariaDB 11.5. An image lacks the end only if an update has not changed it.
func isEndOfTime(d record.Datum) bool {
	seconds := d.Int() / 1e6
	return d.Kind == record.KindAbsent || d.Int()%1e6 == 999999 && (seconds == math.MaxInt32 || seconds == math.MaxUint32)
}

// findPeriod returns the index of the period's end in a table map, or -1. isImplicit means that it
// and the column before it are no columns of the table. cat may be nil, or newer than the map.
func (s *schema) findPeriod(cat *catalogTable, m *replication.TableMapEvent) (end int, isImplicit bool) {
	isInstant := func(at int) bool {
		return at >= 0 && at < len(m.ColumnType) && m.ColumnType[at] == mysql.MYSQL_TYPE_TIMESTAMP2
	}
	named := func(name string) int {
		return slices.IndexFunc(m.ColumnName, func(logged []byte) bool { return string(logged) == name })
	}
	hasNames := len(m.ColumnName) > 0
	switch {
	case s.flavor != mysql.MariaDBFlavor:
		return -1, false
	case cat != nil && cat.index(cat.rowEnd) >= 0 && hasNames:
		end = named(cat.rowEnd)
	case cat != nil && cat.index(cat.rowEnd) >= 0:
		end = cat.index(cat.rowEnd)
	case hasNames:
		end, isImplicit = named(implicitRowEnd), true
		isOwn := cat != nil && cat.index(implicitRowEnd) >= 0 || cat == nil && !slices.Contains(m.PrimaryKey, uint64(end))
		if isOwn || named("row_start") != end-1 {
			return -1, false
		}
	case cat != nil && cat.rowEnd != "":
		end, isImplicit = len(cat.columns)+1, true
	default:
		return -1, false
	}
	if !isInstant(end) {
		return -1, false
	}
	return end, isImplicit
}

// readPeriodEnd lets decodeRow return the end of a row's period, after the columns if it is none of
// them.
func (sh *shape) readPeriodEnd(end int) {
	c := &sh.codecs[end]
	if c.out < 0 {
		c.out, sh.extra = len(sh.table.Columns), 1
	}
	sh.isVersioned, sh.periodEnd = true, c.out
}

// currentChange returns the change of the current rows that a row event makes. The operation is
// OpUnknown for a change of the history.
func (sh *shape) currentChange(op record.Op, first, second record.Row) (record.Op, record.Row, record.Row) {
	was := isEndOfTime(first[sh.periodEnd])
	is := was
	n := len(sh.table.Columns)
	if op == record.OpUpdate {
		is, second = isEndOfTime(second[sh.periodEnd]), second[:n:n]
	}
	switch first = first[:n:n]; {
	case was && is:
		return op, first, second
	case was:
		return record.OpDelete, first, nil
	case is: // the rollback of a delete
		return record.OpCreate, second, nil
	}
	return record.OpUnknown, nil, nil
}

// hasRowEvents reports whether a table of a type in information_schema.tables is one that the
// source can follow.
func (c *conn) hasRowEvents(ctx context.Context, id tableID, tableType string) (bool, error) {
	if tableType != "SYSTEM VERSIONED" {
		return tableType == "BASE TABLE", nil
	}
	row, err := c.one(ctx, fmt.Sprintf("SELECT 1 FROM information_schema.columns WHERE table_schema=%s AND "+
		"table_name=%s AND generation_expression='ROW END' AND data_type='bigint'", quoteText(id.db), quoteText(id.name)))
	return row == nil && err == nil, err
}

// errVersioned refuses tables whose periods are transactions.
func errVersioned(names string) error {
	return configdef.Errorf("the source does not support SYSTEM VERSIONING by transaction ids, because MariaDB logs "+
		"no rows for such tables: exclude %s with %s", names, configdef.Ref(cdc.KeyTableExclude))
}
