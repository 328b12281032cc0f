package verify

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
)

// One table has swapped the names of two columns. The other finishes that swap during the comparison.
func TestAlteredDuringComparison(t *testing.T) {
	for _, side := range []string{"source", "copy"} {
		t.Run(side, func(t *testing.T) {
			done, altered := empty(t, "mariadb"), empty(t, "mysql")
			const rows = "INSERT INTO t VALUES (1, '2024-02-29', '2024-03-01 10:00:00.5'), (2, '2024-01-01', NULL)"
			done.exec("CREATE TABLE t (id int PRIMARY KEY, b date, a timestamp(6) NULL)", rows)
			altered.exec("CREATE TABLE t (id int PRIMARY KEY, spare date, b timestamp(6) NULL)", rows)
			finishSwap := sync.OnceFunc(func() {
				altered.exec("ALTER TABLE t RENAME COLUMN b TO a", "ALTER TABLE t RENAME COLUMN spare TO b")
			})
			o := Options{Source: done.place("t"), Copy: altered.place("t")}
			if side == "source" {
				o.Source, o.Copy = o.Copy, o.Source
			}
			o.Mark = func(context.Context) (func(context.Context) (bool, error), error) {
				finishSwap()
				return func(context.Context) (bool, error) { return true, nil }, nil
			}
			r, err := New(o).Run(t.Context())
			if len(r.Differences) > 0 || !errors.As(err, new(*TableError)) {
				t.Fatalf("%s: %v, %v; want no difference, and a TableError", r.Summary, found(r), err)
			}
			expect(t, run(t, o), 2)
		})
	}
}

// MariaDB reads the columns and the key at different moments, even in one query.
func TestColumnsDuringAlter(t *testing.T) {
	d := empty(t, "mariadb")
	d.exec("CREATE TABLE t (k0 int PRIMARY KEY)")
	altered := make(chan error, 1)
	go func() {
		var err error
		for n := 0; n < 300 && err == nil; n++ {
			_, err = d.ExecContext(t.Context(), fmt.Sprintf("ALTER TABLE t RENAME COLUMN k%d TO k%d", n, n+1))
		}
		altered <- err
	}()
	for len(altered) == 0 {
		if columns, err := d.place("t").columns(t.Context()); err != nil || columns[0].place == 0 {
			t.Errorf("the table lacks its key, or fails: %v", err)
			break
		}
	}
	if err := <-altered; err != nil {
		t.Fatal(err)
	}
}
