package connectortest

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The cases in this file check that automatic work saves the rows that it replaces, and that a user
// can put them back. Their sinks belong to a pipeline.

var byLog = guard.Mark{By: guard.ByLog}

func ordered(e *connectors.TableEvent) { e.Ordered = true }

// createInPipeline creates table t. Its later rows come from an unbroken log.
func (r *eventRun) createInPipeline(columns string, rows ...[]any) *sourceTable {
	r.t.Helper()
	r.config[contract.PipelineKey] = "p"
	t := r.declare("t", columns)
	t.mark, t.order = ordered, guard.Mark{By: guard.ByOrderedReload}.String()
	t.load(rows...)
	t.order = byLog.String()
	return t
}

// by runs a step whose rows get a mark.
func (s *sourceTable) by(mark guard.Mark, step func()) {
	s.r.t.Helper()
	s.order = mark.String()
	step()
	s.order = byLog.String()
}

// reloadAutomatically is a reload that only Millrace has ordered.
func (s *sourceTable) reloadAutomatically(mark func(*connectors.TableEvent), rows ...[]any) {
	s.r.t.Helper()
	s.mark = mark
	s.begin()
	s.by(guard.Mark{Incident: strings.ReplaceAll(s.reload, " ", "_")}, func() {
		for _, values := range rows {
			s.change(record.OpRead, values)
		}
	})
	s.end()
	s.mark = ordered
}

// request passes a request between two messages. The worker has committed the earlier ones.
func (r *eventRun) request(request guard.Request) {
	r.t.Helper()
	r.settle()
	text, err := json.Marshal(request)
	r.must(err)
	event := connectors.TableEvent{Kind: connectors.SavedRowsRequest, Request: string(text), Stream: true}
	r.offset++ // the marker of a Kafka transaction
	sample := &record.Record{Topic: r.connector, Offset: r.offset + 1}
	_, err = r.task.(connectors.TableFollower).FollowTable(r.t.Context(), event, sample)
	r.must(err)
	r.log = nil
}

// saved counts the saved rows, and returns their tables, oldest first.
func (r *eventRun) saved() (all []guard.SavedTable) {
	r.t.Helper()
	r.request(guard.Request{Count: true})
	for name, value := range r.notes.memoryNotes {
		if table, ok := guard.ReadSavedNote(name, value); ok && table.Kind != guard.KeptPointer {
			all = append(all, table)
		}
	}
	slices.SortFunc(all, func(a, b guard.SavedTable) int { return cmp.Compare(a.BeganUnixMS, b.BeganUnixMS) })
	return all
}

// expectSaved checks that one table has saved rows, with these values in a column.
func (r *eventRun) expectSaved(column string, want ...string) guard.SavedTable {
	r.t.Helper()
	all := r.saved()
	if len(all) != 1 || all[0].Rows != int64(len(want)) || all[0].Uncounted {
		r.t.Fatalf("the saved tables are %+v, want one with %d rows", all, len(want))
	}
	if got := r.Column(r.t, r.nameOfSaved(all[0]), column); !slices.Equal(normalized(got), normalized(want)) {
		r.t.Fatalf("column %s of table %s has %q, want %q", column, all[0].Name, got, want)
	}
	return all[0]
}

// nameOfSaved leaves out the target's own prefix. A long name may lack the end of the run's prefix.
func (r *eventRun) nameOfSaved(table guard.SavedTable) string {
	return table.Name[strings.Index(table.Copy, r.prefix):]
}

func (r *eventRun) expectNothingSaved() {
	r.t.Helper()
	if all := r.saved(); len(all) > 0 {
		r.t.Fatalf("the saved tables are %+v, want none", all)
	}
}

func (r *eventRun) undo(table guard.SavedTable) {
	r.t.Helper()
	r.request(guard.Request{Undo: []guard.SavedTable{table}})
}

func savesRepairCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20), cells(3, 30), cells(4, 40))
	t.put(4, 41)
	r.expectNothingSaved()
	repair := func() {
		t.by(guard.Mark{Incident: "repair"}, func() {
			t.put(1, 11)
			t.put(1, 12)
			t.remove(2)
			t.put(3, 30)
			t.put(5, 50)
		})
	}
	repair()
	r.expect("t", "val", "12", "30", "41", "50")
	saved := r.expectSaved("val", "10", "20")
	r.undo(saved)
	r.undo(saved)
	r.expect("t", "val", "10", "20", "30", "41", "50")
	repair()
	r.expect("t", "val", "10", "20", "30", "41", "50")
	t.put(1, 13) // the log still changes a kept row
	r.expect("t", "val", "13", "20", "30", "41", "50")
	r.request(guard.Request{Discard: []string{saved.Name}})
	r.expectSaved("val", "10")
	if columns := r.Columns(r.t, r.nameOfSaved(saved)); len(columns) > 0 {
		r.t.Fatalf("the discarded table %s has the columns %q", saved.Name, columns)
	}
}

func savesReloadCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20), cells(3, nil))
	t.reloadAutomatically(limited, cells(1, 10), cells(2, 20), cells(3, nil))
	r.expectNothingSaved()
	t.reloadAutomatically(limited, cells(1, 11), cells(3, nil), cells(4, 40))
	r.expect("t", "val", "11", "NULL", "40")
	r.undo(r.expectSaved("val", "10", "20"))
	t.reloadAutomatically(limited, cells(1, 11), cells(3, 31), cells(4, 40))
	r.expect("t", "val", "10", "20", "31", "40")
	t.reloadAutomatically(confirmed, cells(1, 11)) // a user's reload ends the keeping
	r.expect("t", "val", "11")
}

// savesBrokenLogCase has an application that reuses keys while a question is open.
func savesBrokenLogCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20), cells(3, 30))
	t.by(guard.Mark{By: guard.ByLog, Incident: "gap"}, func() { t.put(1, 11) })
	r.request(guard.Request{Discard: []string{r.expectSaved("val", "10").Name}})
	t.reloadAutomatically(limited)
	r.expectQuestion("3 of the 3 rows")
	r.expectNothingSaved()
	t.put(2, 21)
	t.remove(3)
	r.request(guard.Request{Discard: []string{r.expectSaved("val", "20", "30").Name}})
	t.reloadAutomatically(confirmed, cells(1, 11), cells(2, 21))
	r.expectNothingSaved()
	t.put(2, 22)
	r.expectNothingSaved()
}

func savesColumnCase(r *eventRun) {
	r.config["drop.enabled"] = "true"
	t := r.createInPipeline(twoColumns+"; 3 more int; 4 last int", cells(1, 10, 100, 1000))
	t.alter(twoColumns + "; 3 more int")
	r.expectNothingSaved()
	t.mark = func(e *connectors.TableEvent) { e.Gap = "gap" }
	t.alter(twoColumns)
	r.expectColumns("t", "id", "val")
	r.expectSaved("more", "100")
}

func savesRenamedCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20))
	t.by(guard.Mark{Incident: "repair"}, func() { t.put(1, 11) })
	t.alter("1 id* int; 2 amount int")
	r.undo(r.expectSaved("amount", "10"))
	r.expect("t", "amount", "10", "20")
}

// savesReturnedCase has rows that return between two deliveries which lack them.
func savesReturnedCase(r *eventRun) {
	var rows [][]any
	for id := 1; id <= 12; id++ {
		rows = append(rows, cells(id, 0))
	}
	t := r.createInPipeline(twoColumns, rows...)
	t.lack(1, 2)
	t.put(1, 11)
	t.put(2, 21)
	t.lack(1)
	r.undo(r.expectSaved("val", "11"))
	r.expect("t", "val", append([]string{"11", "21"}, slices.Repeat([]string{"0"}, 10)...)...)
}

// savesTwiceCase has a second incident that returns a saved row, and then replaces it again.
func savesTwiceCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 10))
	t.by(guard.Mark{Incident: "first"}, func() { t.put(1, 11) })
	t.by(guard.Mark{Incident: "second"}, func() { t.put(1, 10) })
	r.saved()
	t.by(guard.Mark{Incident: "second"}, func() { t.put(1, 12) })
	r.undo(r.saved()[0])
	r.expect("t", "val", "12") // that is a newer change
	r.expectLeftOut(1, "1")
}

// expectLeftOut checks the result of an undo of the oldest saved table.
func (r *eventRun) expectLeftOut(newer int64, keys ...string) {
	r.t.Helper()
	got := r.saved()[0].Undo
	lacks := func(key string) bool { return !strings.Contains(got.Keys, key) }
	if got.Newer != newer || slices.ContainsFunc(keys, lacks) {
		r.t.Fatalf("the undo has left out %+v, want %d rows with the keys %q", got, newer, keys)
	}
}

// savesNewerCase has each kind of change between a repair and its undo.
func savesNewerCase(r *eventRun) {
	var rows [][]any
	for id := 1; id <= 9; id++ {
		rows = append(rows, cells(id, 10*id))
	}
	t := r.createInPipeline(twoColumns, rows...)
	t.by(guard.Mark{Incident: "repair"}, func() {
		for id := 1; id <= 5; id++ {
			t.put(id, 10*id+1)
		}
		for id := 6; id <= 9; id++ {
			t.remove(id)
		}
	})
	t.put(1, 12) // before the count
	saved := r.saved()[0]
	r.stop()
	t.remove(2)
	t.put(3, 32)
	t.put(3, 31)
	t.put(6, 62)
	t.put(7, 72)
	t.remove(7)
	t.by(guard.Mark{By: guard.ByOrderedReload}, func() {
		t.put(4, 42)
		t.put(5, 51)
		t.put(8, 82)
	})
	r.undo(saved)
	r.expect("t", "val", "12", "31", "42", "50", "62", "82", "90")
	r.expectLeftOut(7, "1", "2", "3", "4", "6", "7", "8")
	t.put(5, 51)
	t.remove(9)
	r.undo(saved)
	r.expect("t", "val", "12", "31", "42", "51", "62", "82")
	r.expectLeftOut(9)
}

// keepOneOfTwo has a repair that deletes the rows 1 and 2, of which a user has then kept the first.
func (r *eventRun) keepOneOfTwo() *sourceTable {
	r.t.Helper()
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20), cells(3, 30), cells(4, 40))
	r.request(guard.Request{Keep: t.rowsWithKeys(1)})
	t.by(guard.Mark{Incident: "repair"}, func() {
		t.remove(1)
		t.remove(2)
		t.put(4, 41)
	})
	r.expectSaved("val", "20", "40")
	return t
}

func savesRenamedTableCase(r *eventRun) {
	t := r.keepOneOfTwo()
	t.rename("u")
	t.put(4, 42)
	t.by(guard.Mark{Incident: "later"}, func() { t.remove(1) })
	saved := r.saved()[0]
	if saved.Table != "shop."+r.prefix+"u" {
		r.t.Fatalf("the saved rows belong to %s", saved.Table)
	}
	r.undo(saved)
	r.expect("u", "val", "10", "20", "30", "42")
}

// savesSwappedCase ends as an online migration does: a new table takes the name, and the old one
// goes.
func savesSwappedCase(r *eventRun) {
	r.config["drop.enabled"] = "true"
	old, next := r.keepOneOfTwo(), r.declare("next", "1 id* bigint; 2 val bigint")
	next.mark, next.order = ordered, guard.Mark{By: guard.ByOrderedReload}.String()
	next.load(cells(3, 30), cells(4, 41))
	next.order = byLog.String()
	old.rename("former")
	next.rename("t")
	old.event(connectors.TableDropped)
	saved := r.expectSaved("val", "20", "40")
	next.by(guard.Mark{Incident: "later"}, func() { next.remove(1) })
	r.expect("t", "val", "10", "30", "41")
	r.undo(saved)
	r.expect("t", "val", "10", "20", "30", "40")
}

// savesMigratedCase changes the columns and the key of a copy with saved and kept rows.
func savesMigratedCase(r *eventRun) {
	t := r.keepOneOfTwo()
	t.alter("1 id* bigint; 2 val* bigint")
	t.by(guard.Mark{By: guard.ByOrderedReload}, func() { t.load(cells(3, 30), cells(4, 41)) })
	saved := r.saved()
	if reason := r.Skip["rekeys_saved"]; reason != "" { // all rows stay saved
		if len(saved) != 2 || !saved[0].Misfit || saved[0].Rows+saved[1].Rows != 3 {
			r.t.Fatalf("the saved tables are %+v", saved)
		}
		return
	}
	r.expect("t", "val", "10", "30", "41")
	r.undo(saved[0])
	r.expect("t", "val", "10", "20", "30", "40", "41")
}

func savesShardCase(r *eventRun) {
	a, _ := r.createShards("2 val int", cells(1, 1), cells(1, 2))
	r.settle()
	r.stop()
	r.log, r.config[contract.PipelineKey] = nil, "p"
	a.reloadAutomatically(confirmed, cells(2, 3))
	r.expect("t", "val", "2", "3")
	r.undo(r.expectSaved("val", "1"))
	r.expect("t", "val", "1", "2", "3")
}

func savesKeylessCase(r *eventRun) {
	if !r.Keyless {
		r.t.Skip("the sink needs a key")
	}
	r.config["keyless.enabled"] = "true"
	t := r.createInPipeline("1 note text; 2 val int", cells("a", 1), cells("a", 1), cells(nil, 2), cells("c", 3))
	t.reloadAutomatically(confirmed, cells("a", 1), cells("c", 3))
	r.expectSaved("val", "1", "1", "2")
}

func savesSoftDeleteCase(r *eventRun) {
	if reason := r.Skip["soft_delete"]; reason != "" {
		r.t.Skip(reason)
	}
	r.config["table.shape"] = "soft-delete"
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20))
	t.by(guard.Mark{Incident: "repair"}, func() {
		t.put(1, 11)
		t.remove(2)
	})
	r.undo(r.expectSaved("val", "10", "20"))
	r.expect("t", "val", "10", "20")
	r.expect("t", "_millrace_deleted_at", "NULL", "NULL")
}

// savesNothingCase has a pipeline whose saving is switched off.
func savesNothingCase(r *eventRun) {
	r.config[guard.SavesKey] = "false"
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20), cells(3, 30))
	t.by(guard.Mark{Incident: "repair"}, func() {
		t.put(1, 11)
		t.put(4, 40)
	})
	r.expect("t", "val", "10", "20", "30", "40")
	r.expectQuestion("cannot save them")
	t.reloadAutomatically(limited, cells(1, 11), cells(3, 30), cells(4, 40), cells(5, 50))
	r.expect("t", "val", "10", "20", "30", "40", "50")
	r.expectQuestion("cannot save them")
	t.reloadAutomatically(confirmed, cells(1, 11))
	r.expect("t", "val", "11")
	r.expectNothingSaved()
}

// keepsKeysCase keeps two rows, which then outlast a migration, and hide no other difference.
func keepsKeysCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20), cells(3, 30), cells(4, 40))
	name, compared := "shop."+r.prefix+"t", time.Now().UnixMilli()
	r.request(guard.Request{Keep: t.rowsWithKeys(1, 2, 5)})
	// A comparison from before the keeping must not end it.
	r.request(guard.Request{Release: []string{name}, ReleaseAsOf: map[string]int64{name: compared}})
	t.by(guard.Mark{Incident: "repair"}, func() {
		t.put(1, 11)
		t.remove(2)
		t.put(5, 50)
	})
	r.expect("t", "val", "10", "20", "30", "40", "50")
	r.expectNothingSaved()
	t.alter("1 number* bigint; 2 val bigint")
	t.by(guard.Mark{By: guard.ByOrderedReload}, func() { t.load(cells(1, 11), cells(3, 31), cells(5, 50)) })
	r.expect("t", "val", "10", "20", "31", "50")
	t.put(1, 12) // the log ends the keeping of a row
	r.request(guard.Request{Discard: []string{r.expectSaved("val", "10").Name}})
	t.by(guard.Mark{Incident: "repair"}, func() { t.put(1, 13) })
	r.expect("t", "val", "13", "20", "31", "50")
	r.request(guard.Request{Discard: []string{r.expectSaved("val", "12").Name}})
	r.request(guard.Request{Release: []string{name}})
	t.by(guard.Mark{Incident: "repair"}, func() { t.remove(2) })
	r.expectSaved("val", "20")
}

// rowsWithKeys names rows as a comparison does. The table's key is its first column.
func (s *sourceTable) rowsWithKeys(keys ...int64) *guard.Rows {
	key := *s.table
	key.Columns = key.Columns[:1]
	rows := &guard.Rows{Topic: s.r.topicPrefix + s.topic(), Table: &key}
	for _, value := range keys {
		rows.Add(record.Row{record.Int(value)})
	}
	return rows
}

func removesKeysCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 10), cells(2, 20), cells(3, 30))
	for range 2 {
		r.request(guard.Request{Remove: t.rowsWithKeys(1, 3, 7), Mark: guard.Mark{Incident: "repair"}.String()})
	}
	r.expect("t", "val", "20")
	r.expectSaved("val", "10", "30")
	t.put(1, 11)
	r.expect("t", "val", "11", "20")
}

// deliver runs the deletes of a complete delivery, with a restart of the task before them.
func (s *sourceTable) deliver(deletes func()) {
	s.r.t.Helper()
	announce := func(e *connectors.TableEvent) { e.Ordered, e.Shortfall = true, &connectors.Shortfall{} }
	s.under(announce, func() { s.event(connectors.TableDescribed) })
	s.r.stop()
	s.by(guard.Mark{Incident: "delivery"}, deletes)
	s.event(connectors.TableDescribed)
}

// lack removes the rows that a complete delivery lacks.
func (s *sourceTable) lack(keys ...int) {
	s.r.t.Helper()
	s.deliver(func() {
		for _, key := range keys {
			s.remove(key)
		}
	})
}

func deliveryCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 1), cells(2, 2), cells(3, 3))
	t.lack(3, 7, 8)
	r.expectQuestion()
	r.request(guard.Request{Discard: []string{r.expectSaved("val", "3").Name}})
	t.lack(1, 2)
	r.expect("t", "val", "1", "2")
	r.expectQuestion("lacks 2 of the 2 rows")
	t.put(9, 9) // another row does not answer the question
	t.event(connectors.TableDescribed)
	r.expectQuestion("lacks 2 of the 2 rows")
	t.remove(9)
	t.put(2, 20) // the next delivery has one of them again
	t.event(connectors.TableDescribed)
	r.expectQuestion()
	r.expect("t", "val", "20")

	t.deliver(func() { // a function can delete a row, and write it again
		t.remove(2)
		t.put(2, 21)
	})
	r.expect("t", "val", "21")
	t.lack(2)
	r.expectQuestion("lacks 1 of the 1 rows")
	t.reloadAutomatically(keeping)
	r.expectQuestion()
	r.expect("t", "val", "21")
	t.lack(2)
	t.reloadAutomatically(confirmed)
	r.expectQuestion()
	r.expect("t", "val")
}

// hiddenAnswerCase has a function with state, behind which an answer comes without a reload.
func hiddenAnswerCase(r *eventRun) {
	t := r.createInPipeline(twoColumns, cells(1, 1), cells(2, 2))
	answer := func(terms func(*connectors.TableEvent)) {
		t.lack(1, 2)
		r.expectQuestion("lacks 2 of the 2 rows")
		t.under(terms, func() { t.event(connectors.TableDescribed) })
		end := func(e *connectors.TableEvent) {
			terms(e)
			e.EndsHiddenReload = true
		}
		t.under(end, func() { t.event(connectors.TableDescribed) })
		r.expectQuestion()
	}
	answer(keeping)
	r.expect("t", "val", "1", "2")
	answer(confirmed)
	r.expect("t", "val")
	r.expectSaved("val", "1", "2")
}

// guardNumberedCase has a table without a key, whose rows get new numbers in each reload.
func guardNumberedCase(r *eventRun) {
	t := r.createInPipeline("0 _millrace_row* bigint; 1 val int")
	t.put(101, 1)
	t.put(102, 2)
	t.reloadAutomatically(limited, cells(1, 1), cells(2, 2))
	r.expectQuestion()
	r.request(guard.Request{Discard: []string{r.expectSaved("val", "1", "2").Name}})
	t.reloadAutomatically(limited)
	r.expect("t", "val", "1", "2")
	r.expectQuestion("2 of the 2 rows")
	t.reloadAutomatically(keeping)
	r.expectQuestion()
	r.expectNothingSaved()

	// The answer was not about the rows that have come since.
	values := []string{"1", "2"}
	for value := 40; value < 52; value++ {
		t.put(200+value, value)
		values = append(values, strconv.Itoa(value))
	}
	t.reloadAutomatically(limited, cells(1, 1))
	r.expect("t", "val", "1")
	r.expectQuestion("13 of the 14 rows")
	if saved := r.expectSaved("val", values...); !saved.Whole {
		r.t.Fatalf("table %s would expire", saved.Name)
	}
	t.reloadAutomatically(keeping, cells(1, 1))
}
