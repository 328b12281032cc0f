package verify

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/verify/lockstep"
)

// rowsRead returns PostgreSQL's own count for table t. The pool must have one session.
func (d *database) rowsRead() (n int) {
	d.t.Helper()
	d.exec("SELECT pg_stat_force_next_flush()")
	const query = `SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relname IN ('t', 't_pkey')`
	if err := d.QueryRowContext(d.t.Context(), query).Scan(&n); err != nil {
		d.t.Fatal(err)
	}
	return n
}

func TestCopiesShareOneReadOfTheSource(t *testing.T) {
	t.Parallel()
	const rows = 900
	for name, c := range map[string]struct {
		// keys has the key's definition in PostgreSQL and in MySQL.
		keys [2]string
		// With exact, the second copy needs rows where the others need checksums.
		exact, small bool
		passes       int
	}{
		"checksums":          {keys: [2]string{"int PRIMARY KEY", "int PRIMARY KEY"}, passes: 2},
		"checksums and rows": {keys: [2]string{"int PRIMARY KEY", "int PRIMARY KEY"}, exact: true, passes: 2},
		"small":              {keys: [2]string{"int PRIMARY KEY", "int PRIMARY KEY"}, small: true, passes: 1},
		"lookups":            {keys: [2]string{"text PRIMARY KEY", "varchar(9) PRIMARY KEY"}, passes: 1},
		"ranges and lookups": {keys: [2]string{`text COLLATE "C" PRIMARY KEY`, "varchar(9) PRIMARY KEY"}, passes: 2},
		"no key":             {keys: [2]string{"int", "int"}, passes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, copies := empty(t, "postgres"), []*database{empty(t, "postgres"), empty(t, "mysql")}
			for _, d := range []*database{source, copies[0]} {
				d.exec("CREATE TABLE t (id "+c.keys[0]+", v numeric(9,2))",
					fmt.Sprintf("INSERT INTO t SELECT n, n FROM generate_series(1, %d) n", rows))
			}
			copies[1].exec("CREATE TABLE t (id "+c.keys[1]+", v decimal(12,4))", fmt.Sprintf(
				"INSERT INTO t WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n+1 FROM s WHERE n<%d) SELECT n, n FROM s", rows))
			compare := func() []int64 {
				differences := make([]int64, len(copies))
				var running sync.WaitGroup
				for i, share := range lockstep.NewGroup(len(copies)) {
					running.Go(func() {
						r, err := New(Options{
							Source: source.place("t"), Copy: copies[i].place("t"), Share: share, Settle: time.Millisecond,
							ChunkRows: 200 + rows*b2i(c.small), Exact: c.exact && i == 1, Small: c.small,
						}).Run(t.Context())
						differences[i] = r.Missing + r.Extra + r.Changed
						if err != nil || r.Rows != rows {
							t.Errorf("copy %d: %d rows, %v", i, r.Rows, err)
						}
					})
				}
				running.Wait()
				return differences
			}
			source.SetMaxOpenConns(1)
			source.exec("SET enable_seqscan=off", "SET enable_bitmapscan=off", "SET jit=off")
			before := source.rowsRead()
			got := compare()
			if read := source.rowsRead() - before; !slices.Equal(got, []int64{0, 0}) || read/rows != c.passes {
				t.Errorf("differences %v after %d rows, want none after %d", got, read, c.passes*rows)
			}
			copies[0].exec("DELETE FROM t WHERE v=450")
			copies[1].exec("INSERT INTO t VALUES (0, 0), (9999, 0)")
			if got := compare(); !slices.Equal(got, []int64{1, 2}) {
				t.Errorf("differences %v, want [1 2]", got)
			}
		})
	}
}
