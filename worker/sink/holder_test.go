package sink

import (
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
	"github.com/millrace/millrace/worker/runner"
)

// streamMessage returns a row of a table in the stream "in".
func streamMessage(table string, offset int64) *kafka.Fetched {
	label := tableevent.Label{Topic: table, Table: table}
	return &kafka.Fetched{Topic: "in", Offset: offset, Value: []byte("{}"), Headers: []kafka.Header{label.Header()}}
}

// newTestHolder returns a holder whose table "a" has failed at offset 5. It stores no notes.
func newTestHolder() (*holder, *hold) {
	d := runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: runner.NewProgress()}
	tables := newCatalog(d, nil, store{unsaved: map[*table]bool{}})
	tables.canHold = true
	m := streamMessage("a", 5)
	h := tables.hold(tables.tableOf(m), m)
	h.Cause, h.Failed = "poison", m.Offset
	return &holder{Deps: d, tables: tables, requests: &requests{}, hasVirtualPartitions: true}, h
}

func TestHoldKeepsMentionsOfItsCause(t *testing.T) {
	hr, h := newTestHolder()
	hr.catching, h.stop = true, endless
	m := streamMessage("a", 5)
	cause := configdef.Errorf("set %s: %s", configdef.Ref("a.b"), strings.Repeat("long ", 1000))
	if err := hr.suspend(t.Context(), hr.tables.tableOf(m), m, cause); err != nil {
		t.Fatal(err)
	}
	var restored parked.Hold
	if note, err := json.Marshal(h); err != nil || json.Unmarshal(note, &restored) != nil {
		t.Fatalf("cannot store the hold as %s: %v", note, err)
	}
	finding, progress := hr.tables.findingOf(hr.tables.tableOf(m), h), hr.tables.progressOf(hr.tables.tableOf(m), 0)
	for place, spans := range map[string][]configdef.Span{
		"note":     restored.Mentions.In(restored.Cause),
		"finding":  finding.Mentions.In(finding.Message),
		"progress": health.MentionsOf(progress.Mentions).In(progress.Cause),
	} {
		if len(spans) != 1 {
			t.Errorf("the %s has keys at %v, want one", place, spans)
		}
	}
}

func TestEachMessageBelongsToOneReading(t *testing.T) {
	hr, h := newTestHolder()
	h.stop = endless
	for _, c := range []struct {
		m      *kafka.Fetched
		isHeld bool
	}{
		{streamMessage("a", 4), false},
		{streamMessage("a", 5), true},
		{streamMessage("b", 6), false},
		{streamMessage("a", 7), true},
	} {
		for _, catching := range []bool{false, true} {
			hr.catching = catching
			skips := hr.skipsMessage(c.m)
			if skips != (c.isHeld != catching) {
				t.Errorf("offset %d, catch-up %v: skipped is %v", c.m.Offset, catching, skips)
			}
			if !skips && (hr.partitionFor(c.m) == h.Partition) != catching {
				t.Errorf("offset %d, catch-up %v: partition %d", c.m.Offset, catching, hr.partitionFor(c.m))
			}
		}
	}
}

func TestFailureStopsTheCatchUpOfItsTable(t *testing.T) {
	hr, h := newTestHolder()
	hr.catching, h.stop = true, endless
	m := streamMessage("a", 8)
	if err := hr.suspend(t.Context(), hr.tables.tableOf(m), m, errors.New("too long")); err != nil {
		t.Fatal(err)
	}
	if h.Cause != "too long" || !hr.hasFailedAt(m) {
		t.Errorf("the hold is %+v", h)
	}
	if hr.skipsMessage(streamMessage("a", 7)) || !hr.skipsMessage(m) || !hr.skipsMessage(streamMessage("a", 9)) {
		t.Error("the catch-up must deliver exactly the messages before the failure")
	}
}

func TestSkipRequestDiscardsOnlyTheFailedRow(t *testing.T) {
	hr, h := newTestHolder()
	hr.catching, h.Row = true, "id=1"
	for _, c := range []struct {
		asked, row string
		offset     int64
		want       bool
	}{
		{"", "id=1", 5, true},
		{"id=1", "id=1", 5, true},
		{"id=2", "id=1", 5, false},
		{"", "id=2", 5, false},
		{"", "id=1", 6, false},
	} {
		hr.requests.toSkip.Store("a", c.asked)
		m := streamMessage("a", c.offset)
		if got := hr.mustSkip(m, c.row); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
		if hr.mustSkip(m, c.row) {
			t.Errorf("%+v: the request was served twice", c)
		}
	}
}
