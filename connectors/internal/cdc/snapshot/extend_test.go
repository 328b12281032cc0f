package snapshot

import (
	"strconv"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestRowsWithoutKeyAreNumbered(t *testing.T) {
	r := newEventRig(t)
	r.snap.announcer.Options.Extension.Numbers = true
	for _, op := range []record.Op{record.OpRead, record.OpRead, record.OpCreate, record.OpUpdate} {
		r.batch.Add("t", descriptionOf("d.plain").Shape, op, nil, record.Row{record.Int(7)}, &record.Source{})
	}
	r.must(r.snap.extender.extend(r.batch))
	r.expect("1", "2", strconv.FormatInt(firstInsert+1, 10))
	if !r.snap.loads.awaitsRepair("d.plain") {
		t.Fatal("no reload replaces the update")
	}
}
