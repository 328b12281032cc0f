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

// A restore loses the writes of one spread task. The marks of another task must not hide that.
func TestRestoreBehindSpreadTasks(t *testing.T) {
	b, src := newBench(t, false), shop("t", "id int")
	b.startStream()
	b.follow(connectors.TableDescribed, "", src)
	tc := b.tc
	tc.Task, tc.Tasks = 1, 2
	second := b.admin.sink(t, tc)
	write := func(k *task) {
		b.offset++
		must(t, put(t, k, 0, b.offset, event(src, record.OpCreate, record.Int(b.offset))))
		must(t, k.ConfirmTarget(t.Context(), true))
	}
	write(second)
	b.expect("SELECT toString(count()) FROM "+quote(b.editor.versions.name)+" WHERE topic='' AND "+isOwnerRow, "0")
	b.sql("ALTER TABLE " + quote(b.editor.versions.name) + " DELETE WHERE kpartition=-101 SETTINGS mutations_sync=2")
	write(b.task)
	write(b.task)
	for name, k := range map[string]*task{"that task": second, "a single task": b.admin.sink(t, b.tc)} {
		if code, _ := connectors.CodeOf(k.ConfirmTarget(t.Context(), true)); code != connectors.CodeRecordsLost {
			t.Errorf("%s reports %q", name, code)
		}
	}
}
