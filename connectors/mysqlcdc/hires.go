package mysqlcdc

import (
	"github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// MariaDB before 10.1.2, and later with mysql56_temporal_format=OFF, stores fractions of seconds in its own format.
// Tables keep this format after an upgrade. The binlog gives such a column the type of a time without a fraction, so
// only the table's definition says how wide its values are.

// hiresMark follows the type of such a column in information_schema.
const hiresMark = " /* mariadb-5.3 */"

// isOldTemporal reports whether a binlog type can stand for that format.
func isOldTemporal(typ byte) bool {
	return typ == mysql.MYSQL_TYPE_TIME || typ == mysql.MYSQL_TYPE_DATETIME || typ == mysql.MYSQL_TYPE_TIMESTAMP
}

// hiresWidths are the bytes of a value, by type and number of fraction digits.
var hiresWidths = map[byte][7]int{
	mysql.MYSQL_TYPE_TIME:      {3, 4, 4, 5, 5, 5, 6},
	mysql.MYSQL_TYPE_DATETIME:  {5, 6, 6, 7, 7, 7, 8},
	mysql.MYSQL_TYPE_TIMESTAMP: {4, 5, 5, 6, 6, 7, 7},
}

// hires decodes a value in that format. Values are big-endian and count units of the last fraction digit.
func (c *codec) hires(p []byte, b *cdc.Batch) (record.Datum, int, error) {
	width := hiresWidths[c.typ][c.scale]
	if len(p) < width {
		return record.Datum{}, 0, errShort
	}
	unit := [...]uint64{1e6, 1e5, 1e4, 1e3, 100, 10, 1}[c.scale] // in microseconds
	if c.typ == mysql.MYSQL_TYPE_TIMESTAMP {
		return record.Int(int64(big(p[:4])*1e6 + big(p[4:width])*unit)), width, nil
	}
	us, out := big(p[:width])*unit, b.Bytes.Take(26)[:0]
	if c.typ == mysql.MYSQL_TYPE_DATETIME {
		const day = 24 * 3600 * 1e6
		days := us / day // a year has 13 months of 32 days
		out, us = append(appendDate(out, days/32/13, days/32%13, days%32), ' '), us%day
	} else if zero := uint64(839 * 3600 * 1e6); us < zero {
		out, us = append(out, '-'), zero-us
	} else {
		us -= zero
	}
	seconds := us / 1e6
	out = appendClock(out, seconds/3600, seconds/60%60, seconds%60)
	return record.Text(appendFraction(out, us%1e6, c.scale)), width, nil
}
