package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// An event may empty its own table, but it must not hide the loss of another.
func TestTableEmptiedAfterAnEvent(t *testing.T) {
	b, kept, emptied := newBench(t, false), shop("kept", "id int"), shop("emptied", "id int")
	b.startStream()
	for _, src := range []*record.Table{kept, emptied} {
		b.follow(connectors.TableReloadBegun, "first", src)
		b.offset++
		must(t, put(t, b.task, 0, b.offset, event(src, record.OpRead, record.Int(1))))
		b.follow(connectors.TableReloadEnded, "first", src)
	}
	must(t, b.ConfirmTarget(t.Context(), true))

	b.follower.Drop = true
	b.follow(connectors.TableDropped, "", emptied)
	b.follow(connectors.TableDescribed, "", emptied)
	b.expect("SELECT toString(count()) FROM emptied", "0")
	b.sql("TRUNCATE TABLE kept")
	must(t, b.ConfirmTarget(t.Context(), true))
	b.expectFindings(connectors.CodeCopyDiffers)
}
