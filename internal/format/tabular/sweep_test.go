package tabular

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestEndangeredSinks(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		missing, missingIn, presentIn int64
		estimated, edited, want       bool
	}{
		"other rows":       {missing: 500, presentIn: 1},
		"empty copy":       {missing: 500},
		"a fifth":          {missing: 20, missingIn: 20, presentIn: 80},
		"over a fifth":     {missing: 21, missingIn: 21, presentIn: 79, want: true},
		"last row":         {missing: 1, missingIn: 1, want: true},
		"edited filter":    {missing: 1, presentIn: 99, edited: true, want: true},
		"estimate of few":  {missing: 10, presentIn: 99, estimated: true},
		"estimate of many": {missing: 11, presentIn: 99, estimated: true, want: true},
		"no estimate":      {missing: 1, estimated: true, want: true},
	} {
		s := newSubsets([]Use{{Subset: &Subset{Sink: "a", Estimated: c.estimated}}}, "t", func([]string) RowTest {
			return func(*record.Table, record.Row) bool { return true }
		})
		version := s.version
		if c.edited {
			version++
		}
		counts := census{missing: c.missing, missingIn: subsetCounts{c.missingIn}, presentIn: subsetCounts{c.presentIn}}
		if got := s.endangered(counts, version); (got == "a") != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestOnlyFilteredCopyIsReloaded(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	keys := []string{"table.key=id", "table.complete=newest", `table.step.columns=[{"subset":{"sink":"a"}}]`}
	f.write("1.csv", exportOf(50, "x"))
	f.restart(keys...)
	f.sync()
	f.events = nil
	f.write("2.csv", exportOf(45, "x"))
	f.expectCounts("delete:5 reload:45 reload-begun:1 reload-ended:1")
	f.restart(keys...)
	f.write("3.csv", exportOf(45, "y"))
	f.expectCounts("update:45")
	f.write("4.csv", exportOf(50, "y"))
	f.expectCounts("reload:50 reload-begun:1 reload-ended:1 update:5")
	for _, e := range f.events {
		if e.Reload != "" && (e.For != "a" || e.Limited != "*") {
			t.Errorf("got %+v, want a limited reload for one sink", e)
		}
	}
}

func TestSinkBehindFunctionGetsShortfall(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	f.write("1.csv", exportOf(50, "x"))
	f.restart("table.key=id", "table.complete=newest", `table.step.columns=[{"subset":{"sink":"a","judge":"sink"}}]`)
	f.sync()
	f.events = nil
	f.write("2.csv", exportOf(45, "x"))
	f.expectCounts("delete:5")
	if len(f.events) < 2 || f.events[0].Shortfall.RowsMax["a"] != 5 || f.events[1].Shortfall != nil {
		t.Errorf("got %+v, want a shortfall of 5 rows, and its end", f.events)
	}
}

func TestLedgerOfFilteredCopyForgetsDeletedRows(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	f.write("000.csv", exportOf(200, "x"))
	f.restart("table.key=id", "table.complete=newest", `table.step.columns=[{"subset":{"sink":"a"}}]`)
	f.sync()
	for rows := 180; rows > 40; rows -= rows / 10 {
		f.write(fmt.Sprintf("%03d.csv", 200-rows), exportOf(rows, "x"))
		f.sync()
		if entries := len(f.state.Scan("", rowPrefix, 1000)); entries < rows || entries > 3*rows {
			t.Fatalf("the ledger has %d entries for %d rows", entries, rows)
		}
	}
}
