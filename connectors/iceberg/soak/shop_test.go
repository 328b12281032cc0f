//go:build lake

package soak

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// columns are those that the readers compare. The column extra appears halfway through the run.
var columns = []string{"id", "region", "cents", "note", "extra"}

var regions = []string{"north", "south", "west"}

// shop changes the source's table orders.
type shop struct {
	db      *sql.DB
	random  *rand.Rand
	last    int64 // the highest id
	changes int
	// calm allows only inserts. Spark gives up a compaction if rows of its files are deleted meanwhile.
	calm atomic.Bool
}

func (s *shop) create(ctx context.Context, rows int) error {
	_, err := s.db.ExecContext(ctx, `CREATE TABLE orders (
		id BIGINT PRIMARY KEY, region VARCHAR(20) NOT NULL, cents BIGINT NOT NULL, note VARCHAR(100))`)
	if err != nil {
		return err
	}
	var values []string
	for range rows {
		s.last++
		values = append(values, fmt.Sprintf("(%d, '%s', 0, 'first')", s.last, regions[s.last%3]))
	}
	_, err = s.db.ExecContext(ctx, "INSERT INTO orders VALUES "+strings.Join(values, ","))
	return err
}

// run makes rate changes a second until ctx ends, and adds a column at the time alter.
func (s *shop) run(ctx context.Context, rate int, alter time.Time) error {
	tick := time.NewTicker(time.Second / time.Duration(rate))
	defer tick.Stop()
	whole := context.WithoutCancel(ctx) // a cancelled statement might commit after the comparison
	for altered := false; ctx.Err() == nil || !altered; <-tick.C {
		statement := s.change(altered)
		if !altered && (time.Now().After(alter) || ctx.Err() != nil) {
			statement, altered = "ALTER TABLE orders ADD COLUMN extra INT", true
		}
		if _, err := s.db.ExecContext(whole, statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
		s.changes++
	}
	_, err := s.db.ExecContext(whole, "UPDATE orders SET extra = -1 ORDER BY id LIMIT 20")
	return err
}

func (s *shop) change(altered bool) string {
	id := 1 + s.random.Int64N(s.last)
	if s.random.IntN(2) == 0 { // a recent row, which changes several times in one interval
		id = s.last - s.random.Int64N(20)
	}
	region, kind := regions[s.random.IntN(len(regions))], s.random.IntN(20)
	insert := "REPLACE INTO orders (id, region, cents, note) VALUES (%d, '%s', %d, 'größe %[3]d')"
	switch {
	case s.calm.Load() || kind < 4:
		s.last++
		return fmt.Sprintf(insert, s.last, region, s.changes)
	case kind < 6: // a deleted key may come back
		return fmt.Sprintf(insert, id, region, s.changes)
	case kind < 10:
		return fmt.Sprintf("DELETE FROM orders WHERE id = %d", id)
	case kind < 12: // to another partition
		return fmt.Sprintf("UPDATE orders SET region = '%s', note = NULL WHERE id = %d", region, id)
	case kind < 13:
		s.last++
		return fmt.Sprintf("UPDATE orders SET id = %d WHERE id = %d", s.last, id)
	case kind < 15 && altered:
		return fmt.Sprintf("UPDATE orders SET extra = %d WHERE id = %d", s.changes, id)
	}
	return fmt.Sprintf("UPDATE orders SET cents = cents + 1 WHERE id BETWEEN %d AND %d", id, id+2)
}

// rows returns the source's rows, sorted, with tabs between the values.
func (s *shop) rows(ctx context.Context) (out []string, err error) {
	rows, err := s.db.QueryContext(ctx,
		"SELECT CONCAT_WS('\t', id, region, cents, IFNULL(note, 'null'), IFNULL(extra, 'null')) FROM orders")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var row string
		if err := rows.Scan(&row); err != nil {
			return nil, err
		}
		out = append(out, row)
	}
	slices.Sort(out)
	return out, rows.Err()
}
