package clickhousesink

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ClickHouse/ch-go/proto"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// An update can lack columns that it did not change: big values of PostgreSQL. ClickHouse replaces rows as a whole, so these values are read from the table, from the
// newest version of the row. Where that is no older than the update, as after a restart, or because the batch has later changes of the row, nobody would see the update, and it
// is left out. So is one that a later one of the batch was completed with: 5,000 updates of one row make one.

// errLacks is about a row that can't be completed.
func errLacks(column string) error {
	return fmt.Errorf("the row lacks column %q, and ClickHouse can only replace whole rows: configure the source database to log whole rows (REPLICA IDENTITY FULL, binlog_row_image=FULL)", column)
}

// lacks looks for values that a row does not have, and reports whether there are any. The error is for one that can't be read from the table.
func (r *row) lacks(tgt *target, update bool) (bool, error) {
	some := false
	for at := range r.data {
		if r.data[at].Kind != record.KindAbsent {
			continue
		}
		to := slices.Index(r.shape.at, at)
		if to < 0 {
			continue // it has no place
		}
		some = true
		from := &r.shape.src.Columns[at]
		typ := &tgt.columns[to].typ
		if !update || typ.nested() || typ.kind == kindOther || from.Family == record.FamilyGeometry ||
			slices.Contains(r.shape.identity, to) {
			return true, errLacks(from.Name)
		}
	}
	return some, nil
}

// together is how many keys' rows are completed at a time at the most.
const together = 1000

// writePartial completes and writes rows, in rounds. A later row of a key builds on the one before: in memory where both have the same columns, and nothing refuses a value, which
// must be blamed on the row that has brought it; else in a round of its own.
func (bw *batchWriter) writePartial(ctx context.Context, tgt *target, rows []row) (guilty []error, err error) {
	if err := bw.matcher.renew(tgt, rows); err != nil {
		return nil, err
	}
	n, single := together, slices.ContainsFunc(rows, func(r row) bool { return r.shape.src != rows[0].shape.src })
	for len(rows) > 0 {
		var round, rest []row
		var of []int // the places of their keys
		var tuples []string
		keys := map[string]int{}
		for _, r := range rows {
			key, tuple, err := r.key(tgt, bw.cfg.options)
			if err != nil {
				guilty = append(guilty, &connectors.RecordError{
					Index: r.index,
					Err:   fmt.Errorf("cannot write to %s: %w", tgt.name, err),
				})
				continue
			}
			at, there := keys[key]
			if there && single || !there && len(tuples) == n {
				rest = append(rest, r)
				continue
			}
			if !there {
				at = len(tuples)
				keys[key], tuples = at, append(tuples, tuple)
			}
			round, of = append(round, r), append(of, at)
		}
		if len(round) == 0 {
			break
		}
		whole, found, err := bw.stored.complete(ctx, tgt, round, of, keys, tuples)
		if errors.Is(err, errLarge) && len(tuples) > 1 { // I8
			n = len(tuples) / 2
			continue
		}
		if err == nil && len(whole) > 0 {
			var refused []error
			if refused, err = bw.write(ctx, tgt, whole); len(refused) > 0 && len(round) > len(tuples) {
				single = true
				continue
			}
			found = append(found, refused...)
		}
		if err != nil {
			return nil, err
		}
		guilty, rows = append(guilty, found...), rest
		if bw.tc.Moved != nil {
			bw.tc.Moved()
		}
	}
	return guilty, nil
}

// key is what the target knows the row by: the values as they are written, for they come in many texts, and as a tuple of SQL.
func (r *row) key(tgt *target, o options) (key, tuple string, err error) {
	var written []byte
	parts := make([]string, len(r.shape.identity))
	for i, to := range r.shape.identity {
		c, from, d := &tgt.columns[to], &r.shape.src.Columns[r.shape.at[to]], r.data[r.shape.at[to]]
		if written, err = c.written(written, o, from, d); err == nil {
			parts[i], err = c.literal(from, d)
		}
		if err != nil {
			return "", "", fmt.Errorf("column %s: %w", c.name, err)
		}
	}
	return string(written), "(" + strings.Join(parts, ",") + ")", nil
}

// written appends a value as a block has it.
func (c *column) written(dst []byte, o options, from *record.Column, d record.Datum) ([]byte, error) {
	var b buffer
	b.reset(c.typ, o)
	if err := b.add(from, d); err != nil {
		return nil, err
	}
	out := proto.Buffer{Buf: dst}
	b.EncodeColumn(&out)
	return out.Buf, nil
}

// literal writes a value of the column in SQL. Older servers do not compare numbers with text, and text is a time in the column's zone, or the server's.
func (c *column) literal(from *record.Column, d record.Datum) (string, error) {
	k := c.typ.kind
	if (k == kindDate || k == kindDateTime || k == kindDateTime64) && !counted(from, d) {
		us, err := micros(from, d)
		text := time.UnixMicro(us).UTC().Format("2006-01-02 15:04:05.000000")
		if k == kindDate {
			return literal(text[:10]), err
		}
		if k == kindDateTime {
			return "toDateTime(" + literal(text[:19]) + ",'UTC')", err
		}
		return fmt.Sprintf("toDateTime64(%s,%d,'UTC')", literal(text), c.typ.scale), err
	}
	var b buffer
	text, err := b.text(from, d)
	if k == kindInt && len(text) > 0 && len(bytes.Trim(text, "-0123456789")) == 0 {
		return string(text), err
	}
	return literal(string(text)), err
}

// shown is how the column's values are asked for: text need not be UTF-8, and times are in the column's zone, or the server's.
func (c *column) shown() string {
	name := quote(c.name)
	switch k := c.typ.kind; {
	case k == kindString || k == kindFixedString:
		return "hex(" + name + ")"
	case k == kindDateTime:
		return "toString(" + name + ",'UTC')"
	case k == kindDateTime64:
		return "toString(toDateTime64(" + name + ",6,'UTC'))"
	}
	return "toString(" + name + ")"
}

// read is a value of which shown was answered.
func (c *column) read(text string) (record.Datum, error) {
	if k := c.typ.kind; k != kindString && k != kindFixedString {
		return record.Text([]byte(text)), nil
	}
	b, err := hex.DecodeString(text)
	return record.Bytes(b), err
}

// follow takes values of the row before it, which has the same columns and lacks none.
func (r *row) follow(before *row) {
	r.data = slices.Clone(r.data)
	for at := range r.data {
		if r.data[at].Kind == record.KindAbsent {
			r.data[at] = before.data[at]
		}
	}
}

// fill takes values of the newest version, which are behind its own number and whether the row is deleted. false: that version is no older than the row.
func (r *row) fill(tgt *target, newest []string, missing []int) (bool, error) {
	there := newest != nil
	if there {
		version, err := strconv.ParseUint(newest[0], 10, 64)
		if err != nil || version >= r.from.version(r.offset) {
			return false, err
		}
		there = newest[1] == "0"
	}
	if !there && r.deleted {
		return true, nil // no row needs its values
	}
	if !there {
		return false, errors.New("the update lacks columns, and the target does not have the row that the update changes: load the table again, or configure the source database to log whole rows (REPLICA IDENTITY FULL)")
	}
	r.data = slices.Clone(r.data)
	for i, to := range missing {
		at := r.shape.at[to]
		if at < 0 || r.data[at].Kind != record.KindAbsent {
			continue
		}
		if newest[2+2*i] == "1" {
			r.data[at] = record.Null()
			continue
		}
		var err error
		if r.data[at], err = tgt.columns[to].read(newest[3+2*i]); err != nil {
			return false, err
		}
	}
	return true, nil
}
