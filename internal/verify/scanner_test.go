package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/contract"
)

// scanned returns a table of texts. Commas separate the names of columns, and the values.
func scanned(header string, rows ...string) Place {
	scan := func(_ context.Context, describe func([]connectors.ScannedColumn) error, each func([][]byte) error) error {
		var columns []connectors.ScannedColumn
		for name := range strings.SplitSeq(header, ",") {
			columns = append(columns, connectors.ScannedColumn{Name: name, Type: "string"})
		}
		if err := describe(columns); err != nil {
			return err
		}
		for _, row := range rows {
			var values [][]byte
			for text := range strings.SplitSeq(row, ",") {
				values = append(values, []byte(text))
				if text == null {
					values[len(values)-1] = nil
				}
			}
			if err := each(values); err != nil {
				return err
			}
		}
		return nil
	}
	return Place{Scan: scan}
}

// randomRows returns rows by their keys of two columns. Joined texts would be ambiguous.
func randomRows(random *rand.Rand) map[string]string {
	texts, rows := []string{"", "a", "aa", null}, map[string]string{}
	for range random.IntN(12) {
		rows[texts[random.IntN(3)]+","+texts[random.IntN(3)]] = texts[random.IntN(4)] + "," + texts[random.IntN(4)]
	}
	return rows
}

func linesOf(rows map[string]string, shard string) (lines []string) {
	for key, values := range rows {
		lines = append(lines, key+","+values+","+shard)
	}
	return lines
}

// Two maps say which rows differ. A repair may delete only those that the source lacks, in its own
// shard, and only if the copy is not meant to keep them.
func TestRandomTablesAgreeWithTheirMaps(t *testing.T) {
	const header = "a,b,v,w,shard"
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			source, copied := randomRows(random), randomRows(random)
			if random.IntN(2) == 0 {
				maps.Copy(copied, source)
			}
			flag := func() bool { return random.IntN(3) == 0 }
			o := Options{
				Source: scanned(header, linesOf(source, "eu")...),
				Copy:   scanned(header, append(linesOf(copied, "eu"), linesOf(randomRows(random), "us")...)...),
				Key:    []string{"a", "b"}, Mark: atOnce,
				KeepMissing: flag(), KeepExtra: flag(), KeepChanged: flag(), Strict: flag(),
			}
			o.Copy.Filters = []contract.Filter{{Column: "shard", Value: new("eu")}}
			want := map[string]string{}
			for key, values := range source {
				if has, exists := copied[key]; !exists && (o.Strict || !o.KeepMissing) {
					want[key] = "read"
				} else if exists && has != values && (o.Strict || !o.KeepChanged) {
					want[key] = "read"
				}
			}
			for key := range copied {
				if _, exists := source[key]; !exists && (o.Strict || !o.KeepExtra) {
					want[key] = "delete"
				}
			}
			r := run(t, o)
			got, erased := map[string]string{}, map[string]string{}
			keys, extra := r.RepairKeys(o.Key)
			for i, key := range keys {
				got[fmt.Sprintf("%s,%s", key[0], key[1])] = map[bool]string{true: "delete", false: "read"}[i < extra]
			}
			if verdict := Verdict([]*Report{r}); !maps.Equal(got, want) || (verdict == nil) != (len(want) == 0) {
				t.Fatalf("seed %d: the repair is %q, want %q; the verdict is %v", seed, got, want, verdict)
			}
			for _, key := range r.CopyKeys(false) {
				erased[key["a"]+","+key["b"]] = "delete"
			}
			maps.DeleteFunc(want, func(_, action string) bool { return action != "delete" })
			if !maps.Equal(erased, want) || r.CopyRows() != int64(len(copied)) {
				t.Fatalf("seed %d: erases %q of %d rows, want %q of %d", seed, erased, r.CopyRows(), want, len(copied))
			}
			if keys, _ := r.RepairKeys([]string{"b", "a"}); keys != nil {
				t.Fatalf("seed %d: a repair by another key gets %q", seed, keys)
			}
		})
	}
}

// A read that ends early must neither pass as equal, nor make the unread rows extra.
func TestInterruptedReadProvesNothing(t *testing.T) {
	rows := []string{"1,a", "2,b", "3,c"}
	for n := range 2 * (len(rows) + 1) {
		synctest.Test(t, func(t *testing.T) {
			places, read := [2]Place{scanned("id,v", rows...), scanned("id,v", rows...)}, scanned("id,v", rows[:n/2]...)
			places[n%2].Scan = func(
				ctx context.Context, describe func([]connectors.ScannedColumn) error, each func([][]byte) error,
			) error {
				return errors.Join(read.Scan(ctx, describe, each), io.ErrUnexpectedEOF)
			}
			o := Options{Source: places[0], Copy: places[1], Key: []string{"id"}, Mark: atOnce}
			r, err := New(o).Run(t.Context())
			if err == nil || Verdict([]*Report{r}) == nil || len(r.Differences) > 0 {
				t.Errorf("side %d fails after %d rows: %s, %v", n%2, n/2, r.Summary, err)
			}
		})
	}
}

func TestColumnsFindTheirCopies(t *testing.T) {
	skip := func(o *Options) { o.Skip = func(name string) bool { return name == "w" } }
	schemaless := func(o *Options) { o.Copy.Schemaless = true }
	for name, c := range map[string]struct {
		source, copied Place
		change         func(*Options)
		isEqual        bool
		unchecked      []string
	}{
		"other order":    {scanned("id,v,w", "1,a,b"), scanned("w,id,v", "b,1,a"), nil, true, nil},
		"swapped values": {scanned("id,v,w", "1,a,b"), scanned("id,w,v", "1,a,b"), nil, false, nil},
		"other case":     {scanned("id,V", "1,a"), scanned("ID,v", "1,a"), nil, true, nil},
		"exact case":     {scanned("id,v,V", "1,a,b"), scanned("id,V,v", "1,b,a"), nil, true, nil},
		"only the copy":  {scanned("id,v", "1,a"), scanned("id,v,w", "1,a,b"), nil, true, []string{"w"}},
		"lacking":        {scanned("id,v,w", "1,a,b"), scanned("id,v", "1,a"), nil, false, []string{"w"}},
		"lacking, empty": {scanned("id,w"), scanned("id"), nil, false, []string{"w"}},
		"excepted":       {scanned("id,v,w", "1,a,b"), scanned("id,v", "1,a"), skip, true, []string{"w"}},
		"absent field":   {scanned("id,w", "1,b"), scanned("id", "1"), schemaless, false, nil},
		"absent NULL":    {scanned("id,w", "1,"+null), scanned("id", "1"), schemaless, true, nil},
		"repeated key":   {scanned("id,v", "1,a"), scanned("id,v", "1,a", "1,a"), nil, false, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := Options{Source: c.source, Copy: c.copied, Key: []string{"id"}, Mark: atOnce}
			if c.change != nil {
				c.change(&o)
			}
			r := run(t, o)
			isEqual := Verdict([]*Report{r}) == nil
			if isEqual != c.isEqual || !slices.Equal(r.NotCompared, c.unchecked) {
				t.Errorf("%s: %s, without %q", name, r.Summary, r.NotCompared)
			}
		})
	}
}

func TestRowsWithoutAKeyAreCountedAndNeverErased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, copied := scanned("v", "a", "a", "b", "c"), scanned("v", "c", "a", "b", "b")
		c := New(Options{Source: source, Copy: copied, Mark: atOnce})
		r, err := c.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		expect(t, r, 4, "missing v=a", "extra v=b")
		ask := func(context.Context, string) error { return nil }
		erase := func(_ context.Context, d contract.Deletion) error {
			t.Errorf("the repair deletes where %s", d.Where)
			return io.EOF
		}
		if err := c.Repair(t.Context(), ask, erase, false); !errors.As(err, new(*TableError)) {
			t.Errorf("the repair ends with %v", err)
		}
	})
}

func TestVerdictOfUnfinishedReports(t *testing.T) {
	repaired := []Difference{{Repaired: true}}
	for name, c := range map[string]struct {
		report Report
		passes bool
	}{
		"equal":               {Report{Complete: true}, true},
		"kept rows":           {Report{Complete: true, KeptExtra: 1}, true},
		"repaired":            {Report{Complete: true, Differences: repaired}, true},
		"never run":           {Report{}, false},
		"repaired, but ended": {Report{Differences: repaired}, false},
		"partly repaired":     {Report{Complete: true, Differences: []Difference{{Repaired: true}, {}}}, false},
		"in transit":          {Report{Complete: true, Pending: 1}, false},
		"hot row":             {Report{Complete: true, Moving: 1}, false},
	} {
		equal := &Report{Complete: true}
		if err := Verdict([]*Report{equal, &c.report, equal}); (err == nil) != c.passes {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
