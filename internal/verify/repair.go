package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

// repairs is how often rows are repaired that differ again, or still; repairWait how long one repair may take.
const (
	repairs    = 3
	repairWait = time.Minute
)

// Repair makes the copy's rows like the source's where Run found them to differ. ask has rows read anew that meet a condition in the source's SQL, so
// that they reach the copy on the way that all changes take, in order with them. Rows that only the copy has are deleted there; should the source
// get such a row just then, it is found missing and read anew. With keep they stay.
func (c *Comparison) Repair(ctx context.Context, ask func(ctx context.Context, where string) error, keep bool) error {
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
			if err := c.sides[1].deleteRows(ctx, keys, c.permit); err != nil {
				return err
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

func (c *Comparison) permit(ctx context.Context) error {
	if c.o.Permit == nil {
		return nil
	}
	return c.o.Permit(ctx)
}

// deleteRows deletes rows by their keys. A Reader may do that in the background.
func (s *side) deleteRows(ctx context.Context, keys [][]string, permit func(context.Context) error) error {
	where := s.among(keys) + s.filtered
	if s.Reader != nil {
		return s.deleteVersions(ctx, where, permit)
	}
	if err := permit(ctx); err != nil {
		return err
	}
	if err := s.deleteIfPermitted(ctx, where, permit); err != nil {
		return fmt.Errorf("%s: %w", s.Place, err)
	}
	return nil
}

// deleteVersions is deleteIfPermitted without transactions. It chooses the versions of the rows
// before it asks for the permit, so a late statement cannot delete a newer one (I10).
func (s *side) deleteVersions(ctx context.Context, where string, permit func(context.Context) error) error {
	statements, err := s.described.PlanDelete(ctx, where)
	if err != nil {
		return s.readerError(err)
	}
	if err := permit(ctx); err != nil {
		return err
	}
	for _, statement := range statements {
		if err := s.Reader.Query(ctx, statement, nil); err != nil {
			return s.readerError(err)
		}
	}
	return nil
}

// deleteIfPermitted asks for the permit while it holds the locks of the rows. So a process that
// freezes at any point cannot delete a row that was written after the end of its permit (I10).
func (s *side) deleteIfPermitted(ctx context.Context, where string, permit func(context.Context) error) error {
	conn, err := s.DB.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	// The server ends the session of a frozen process, whose locks would stop the sink.
	limitIdleTime := "SET LOCAL idle_in_transaction_session_timeout = '8s'"
	if !s.Postgres {
		limitIdleTime = "SET SESSION wait_timeout = 8"
		defer func() { _, _ = conn.ExecContext(ctx, "SET SESSION wait_timeout = DEFAULT") }()
	}
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it does nothing after the commit
	for _, statement := range []string{limitIdleTime, "DELETE FROM " + s.Quoted() + " WHERE " + where} {
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	if err := permit(ctx); err != nil {
		return err
	}
	return tx.Commit()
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

// DeleteExtra deletes the rows that Run has found only in the copy, if SQL can select them. The
// caller must load the table afterwards, because the source may have got such a row meanwhile.
func (c *Comparison) DeleteExtra(ctx context.Context) error {
	if c.report.Extra == 0 || c.sides[1].scanOnly() {
		return nil
	}
	var extra [][]string
	for _, d := range c.report.Differences {
		if d.Kind == Extra {
			extra = append(extra, d.key)
		}
	}
	for keys := range slices.Chunk(extra, lookupRows) {
		if err := c.sides[1].deleteRows(ctx, keys, c.permit); err != nil {
			return err
		}
	}
	return nil
}
