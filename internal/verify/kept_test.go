package verify

import (
	"context"
	"strconv"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/contract"
)

// numbered returns a scanned table with the ids of a range. The row with the id damaged differs.
func numbered(first, last, damaged int) Place {
	scan := func(_ context.Context, columns func([]connectors.ScannedColumn) error, row func([][]byte) error) error {
		err := columns([]connectors.ScannedColumn{{Name: "id", Type: "long"}, {Name: "v", Type: "string"}})
		for id := first; id <= last && err == nil; id++ {
			err = row([][]byte{[]byte(strconv.Itoa(id)), []byte(strconv.FormatBool(id == damaged))})
		}
		return err
	}
	return Place{Scan: scan}
}

func expireBelow(limit int) func(context.Context, []string) (*contract.Expiry, error) {
	expired := func(_ context.Context, rows [][][]byte) (found []int, _ error) {
		for i, row := range rows {
			if id, _ := strconv.Atoi(string(row[0])); id < limit {
				found = append(found, i)
			}
		}
		return found, nil
	}
	return func(context.Context, []string) (*contract.Expiry, error) {
		return &contract.Expiry{Columns: []string{"id"}, Expired: expired}, nil
	}
}

func expectKept(t *testing.T, r *Report, want keptRows, copyRows int64) {
	t.Helper()
	got := keptRows{missing: r.KeptMissing, extra: r.KeptExtra, changed: r.KeptChanged}
	if got != want || r.CopyRows() != copyRows {
		t.Errorf("kept %+v with %d rows in the copy, want %+v with %d", got, r.CopyRows(), want, copyRows)
	}
}

// checkKept takes a source with the ids 11 to 50, and a copy with 21 to 80 in which row 30 differs.
func checkKept(t *testing.T, source, copied Place) {
	t.Helper()
	o := Options{Source: source, Copy: copied, Key: []string{"id"}, Mark: atOnce, ChunkRows: 7, Most: 3}
	o.KeepExtra, o.Copy.Expiry = true, expireBelow(20)
	for range 2 {
		o.Repaired = run(t, o)
		expect(t, o.Repaired, 40, "changed id=30: v", "missing id=20")
		expectKept(t, o.Repaired, keptRows{missing: 9, extra: 30}, 60)
	}
	o.Repaired, o.KeepChanged, o.KeepMissing = nil, true, true
	r := run(t, o)
	expect(t, r, 40)
	expectKept(t, r, keptRows{missing: 10, extra: 30, changed: 1}, 60)
	o.Strict, o.Most = true, 0
	expectKept(t, run(t, o), keptRows{}, 60)
}

func TestKeptRowsByKey(t *testing.T) {
	t.Parallel()
	db := empty(t, "postgres")
	db.exec("CREATE TABLE a AS SELECT id, false AS v FROM generate_series(11, 50) id",
		"CREATE TABLE b AS SELECT id, id=30 AS v FROM generate_series(21, 80) id",
		`CREATE TABLE c AS SELECT id::text COLLATE "C", v FROM a`, "CREATE TABLE d AS SELECT id::text, v FROM b")
	checkKept(t, db.place("a"), db.place("b"))
	checkKept(t, db.place("c"), db.place("d")) // another order on each side
}

func TestKeptRowsInScans(t *testing.T) {
	t.Parallel()
	checkKept(t, numbered(11, 50, 0), numbered(21, 80, 30))
}

func TestKeptKeysHideNoOtherRows(t *testing.T) {
	t.Parallel()
	kept := numbered(30, 32, 0)
	o := Options{
		Source: numbered(1, 30, 7), Copy: numbered(1, 33, 30), Kept: &kept, Key: []string{"id"}, Mark: atOnce,
	}
	r := run(t, o)
	expect(t, r, 30, "changed id=7: v", "extra id=33")
	if extra, changed := r.KeptByKind(); r.KeptByKey() != 3 || extra+changed != 0 {
		t.Errorf("%d rows are kept by their keys and %d by their kind, want 3 and 0", r.KeptByKey(), extra+changed)
	}
}

func TestKeptRowsBeyondTheDetailPasses(t *testing.T) {
	t.Parallel()
	const rows = (detailPasses + 1) * detailRows
	r := run(t, Options{Source: numbered(1, 9, 0), Copy: numbered(1, rows, 0), Key: []string{"id"}, KeepExtra: true})
	expectKept(t, r, keptRows{extra: rows - 9}, rows)
}

func TestCopyRowsOmitsRowsWithoutResult(t *testing.T) {
	t.Parallel()
	db := empty(t, "postgres")
	db.exec("CREATE TABLE a AS SELECT id, false AS v FROM generate_series(1, 900) id",
		"CREATE TABLE b AS SELECT id, id>500 AS v FROM a")
	o := Options{Source: db.place("a"), Copy: db.place("b"), Key: []string{"id"}, Mark: atOnce, ChunkRows: 500, Most: 20}
	expectKept(t, run(t, o), keptRows{}, 20)
}
