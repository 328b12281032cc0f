package connectortest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// The cases in this file check that a reload which nobody has asked for removes only a few rows.

func limited(e *connectors.TableEvent)   { e.Limited = "*" }
func keeping(e *connectors.TableEvent)   { e.Keeping = "*" }
func confirmed(e *connectors.TableEvent) { e.Confirmed = "*" }
func truncated(e *connectors.TableEvent) { e.Cause = "was truncated" }

// under runs a step whose events get a mark.
func (s *sourceTable) under(mark func(*connectors.TableEvent), step func()) {
	s.r.t.Helper()
	s.mark = mark
	step()
	s.mark = nil
}

func (s *sourceTable) loadAs(mark func(*connectors.TableEvent), rows ...[]any) {
	s.r.t.Helper()
	s.under(mark, func() { s.load(rows...) })
}

// expectQuestion checks that the sink asks for a confirmation with some texts. Without texts, it
// must not ask.
func (r *eventRun) expectQuestion(texts ...string) {
	r.t.Helper()
	all := fmt.Sprint(r.findings)
	lacks := func(text string) bool { return !strings.Contains(all, text) }
	if lacks(string(connectors.CodeRepairUnconfirmed)) != (len(texts) == 0) || slices.ContainsFunc(texts, lacks) {
		r.t.Fatalf("the findings are %s, want a question with %q", all, texts)
	}
}

func guardCase(r *eventRun) {
	t := r.create("t", twoColumns, cells(1, 1), cells(2, 2), cells(3, 3))
	t.loadAs(limited, cells(1, 1), cells(2, 2))
	r.expectQuestion()
	t.loadAs(limited, cells(4, 4)) // new rows do not count for the copy's size
	r.expectQuestion("2 of the 2 rows", `"1", "2"`)
	r.stop()
	clear(r.findings)
	t.put(5, 5)
	r.expectQuestion("2 of the 2 rows")
	t.load(cells(2, 2), cells(4, 4), cells(5, 5))
	r.expect("t", "val", "1", "2", "4", "5")
	t.loadAs(confirmed, cells(5, 5))
	r.expect("t", "val", "5")
}

func guardKeptCase(r *eventRun) {
	t := r.create("t", twoColumns, cells(1, 1), cells(2, 2))
	t.under(limited, t.begin)
	t.load() // it replaces the limited reload
	r.expectQuestion("2 of the 2 rows")
	t.loadAs(keeping, cells(2, 3))
	r.expectQuestion()
	t.loadAs(limited, cells(2, 3))
	r.expect("t", "val", "1", "3")
	t.loadAs(truncated)
	r.expect("t", "val")
}

// guardRestoredCase has a table that vanishes, returns empty with other columns, and is restored.
func guardRestoredCase(r *eventRun) {
	r.config["drop.enabled"] = "true"
	t := r.create("t", twoColumns, cells(1, 1), cells(2, 2))
	t.under(limited, func() { t.event(connectors.TableDropped) })
	r.declare("t", twoColumns+"; 3 more int").event(connectors.TableDescribed)
	r.expect("t", "val", "1", "2")
	r.expectQuestion("2 of the 2 rows")
	r.declare("t", twoColumns).loadAs(limited, cells(1, 1))
	r.expect("t", "val", "1")
}

func guardShardsCase(r *eventRun) {
	a, _ := r.createShards("2 val int", cells(1, 1), cells(1, 2))
	a.loadAs(limited)
	r.expect("t", "val", "1", "2")
	r.expectQuestion("1 of the 1 rows")
	a.loadAs(confirmed)
	r.expect("t", "val", "2")
}

// guardShape checks that past rows do not count.
func (r *eventRun) guardShape(shape string) {
	if reason := r.Skip[strings.ReplaceAll(shape, "-", "_")]; reason != "" {
		r.t.Skip(reason)
	}
	r.config["table.shape"] = shape
	t := r.create("t", twoColumns, cells(1, 1), cells(2, 2))
	t.remove(2)
	for range 2 { // the second reload shows that the first one has retired nothing
		t.loadAs(limited)
		r.expectQuestion("1 of the 1 rows")
	}
	t.loadAs(confirmed)
}

func guardKeylessCase(r *eventRun) {
	if !r.Keyless {
		r.t.Skip("the sink needs a key")
	}
	r.config["keyless.enabled"] = "true"
	t := r.create("t", "1 note text; 2 val int", cells("a", 1), cells("a", 1), cells(nil, 2))
	t.loadAs(limited, cells("A", 1))
	r.expectQuestion("3 of the 3 rows")
	for range 2 {
		t.loadAs(keeping, cells("a", 1), cells(nil, 2), cells(nil, 2))
		r.expect("t", "note", "a", "a", "A", "NULL", "NULL")
	}
	t.loadAs(confirmed, cells("a", 1), cells("a", 1))
	t.loadAs(limited, cells("a", 1))
	r.expect("t", "val", "1")
}
