package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify/contract"
)

// repairs is how often rows are repaired that differ again, or still; repairWait how long one repair may take.
const (
	repairs    = 3
	repairWait = time.Minute
)

// Repair makes the copy's rows like the source's where Run found them to differ. ask has rows read anew that meet a condition in the source's SQL, so
// that they reach the copy on the way that all changes take, in order with them. Rows that only the copy has are deleted there; should the source
// get such a row just then, it is found missing and read anew. With keep they stay.
func (c *Comparison) Repair(
	ctx context.Context, ask func(ctx context.Context, where string) error,
	erase func(context.Context, contract.Deletion) error, keep bool,
) error {
	if ask == nil {
		return errors.New("a repair needs connectors on both sides")
	}
	if c.needsScans() && len(c.report.Differences) > 0 {
		return &TableError{
			Cause:  fmt.Sprintf("cannot repair single rows of table %s, because they cannot be read by key", c.o.Source),
			Advice: "Name columns that are unique and not null with --key-columns, or empty the copy and load it again",
		}
	}
	var open []*Difference
	for i := range c.report.Differences {
		if d := &c.report.Differences[i]; d.Kind != Extra || !keep {
			open = append(open, d)
		}
	}
	for range repairs {
		if len(open) == 0 {
			return nil
		}
		var lost, extra [][]string
		for _, d := range open {
			if d.Kind == Extra {
				extra = append(extra, d.key)
			} else {
				lost = append(lost, d.key)
			}
		}
		for keys := range slices.Chunk(extra, lookupRows) {
			if err := erase(ctx, c.deletionOf(keys)); err != nil && c.sides[1].Reader != nil {
				return c.sides[1].readerError(err)
			} else if err != nil {
				return fmt.Errorf("%s: %w", c.sides[1].Place, err)
			}
		}
		if len(lost) > 0 {
			if err := ask(ctx, c.sides[0].among(lost)); err != nil {
				return err
			}
		}
		var err error
		if open, err = c.mended(ctx, open); err != nil {
			return err
		}
	}
	return nil
}

// deletionOf describes the copy's rows with some keys.
func (c *Comparison) deletionOf(keys [][]string) contract.Deletion {
	s := c.sides[1]
	d := contract.Deletion{Where: s.among(keys) + s.filtered, Permit: c.o.Permit}
	if s.Reader != nil {
		d.Reader, d.Plan = s.Reader, s.described.PlanDelete
	} else {
		d.DB, d.Postgres, d.Quoted = s.DB, s.Postgres, s.Quoted()
	}
	return d
}

// mended waits until rows are equal, and returns those that are not in the end, as they are then.
func (c *Comparison) mended(ctx context.Context, open []*Difference) ([]*Difference, error) {
	awaited := func(d *Difference) bool { return d.Kind != Extra || c.o.Copy.Reader != nil }
	for end := time.Now().Add(repairWait); ; {
		var left []*Difference
		for part := range slices.Chunk(open, lookupRows) {
			keys := make([][]string, len(part))
			for i, d := range part {
				keys[i] = d.key
			}
			var rows [2]map[string]*row
			for _, at := range []int{1, 0} {
				var err error
				if rows[at], err = c.sides[at].rows(ctx, c.sides[at].among(keys), true); err != nil {
					return nil, err
				}
			}
			for _, d := range part {
				k := id(d.key)
				if a, b := rows[0][k], rows[1][k]; a.state() == b.state() {
					d.Repaired = true
				} else {
					*d = c.difference(d.key, a, b)
					left = append(left, d)
				}
			}
		}
		if open = left; len(open) == 0 || time.Now().After(end) || !slices.ContainsFunc(open, awaited) {
			return open, nil
		}
		if err := backoff.Sleep(ctx, lookFirst); err != nil {
			return nil, err
		}
	}
}

// RepairKeys returns the keys of the differences for a connectors.RepairRequest, and the number of
// extra rows, which come first. It returns none unless the keys consist of the given columns.
func (r *Report) RepairKeys(columns []string) (keys [][][]byte, extra int) {
	var others [][][]byte
	for _, d := range r.Differences {
		named := slices.EqualFunc(d.Key, columns, func(c Cell, name string) bool { return c.Column == name })
		if !named || len(d.key) != len(columns) {
			return nil, 0
		}
		key := make([][]byte, len(d.key))
		for i, value := range d.key {
			key[i] = []byte(value)
		}
		if d.Kind == Extra {
			keys = append(keys, key)
		} else {
			others = append(others, key)
		}
	}
	return append(keys, others...), len(keys)
}

// recheck compares the rows of Options.Repaired again, and moves the start behind that report.
// done means that it has covered the whole table.
func (c *Comparison) recheck(ctx context.Context) (done bool, err error) {
	r := c.o.Repaired
	if r == nil || r.Pending > 0 || len(r.Differences) == 0 || !slices.EqualFunc(r.Differences[0].Key,
		c.sides[0].columns[:c.sides[0].keys], func(k Cell, column *column) bool { return k.Column == column.Name }) {
		return false, nil
	}
	for part := range slices.Chunk(r.Differences, lookupRows) {
		keys := make([][]string, len(part))
		for i, d := range part {
			keys[i] = d.key
		}
		if _, err := c.compareKeys(ctx, keys); err != nil {
			return false, err
		}
	}
	if err := c.settle(ctx, 0); err != nil {
		return false, err
	}
	if c.report.Moving += r.Moving; r.Complete {
		c.rows.Store(r.Rows)
		c.kept.add(r.kept)
		return true, nil
	}
	c.kept.add(r.keptUpTo)
	c.start.after, c.start.rows, c.start.kept = r.UpTo, r.rowsUpTo, c.kept
	c.rows.Store(r.rowsUpTo)
	return false, nil
}

// CopyKeys returns the keys of the differing rows that the copy has, by the names of their columns.
func (r *Report) CopyKeys(withChanged bool) (keys []map[string]string) {
	for _, d := range r.Differences {
		if d.Kind == Missing || d.Kind == Changed && !withChanged {
			continue
		}
		key := map[string]string{}
		for i, value := range d.key[:min(len(d.key), len(d.Key))] {
			key[d.Key[i].Column] = value
		}
		keys = append(keys, key)
	}
	return keys
}
