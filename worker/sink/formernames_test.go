package sink

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// sendRename sends the event of a rename within schema d.
func (r *rig) sendRename(from, to, id string) {
	e := tableevent.Event{
		Kind: connectors.TableDescribed, Name: "d." + to, Connector: "src",
		Definition: &connectors.TableDefinition{ID: id},
		Rename:     &tableevent.Rename{Former: tableevent.Former{Schema: "d", Name: from}},
	}
	headers, err := e.Encode()
	r.must(err)
	headers = append(headers, tableevent.Label{Topic: e.Name, Table: e.Name}.Header())
	msgs := []kafka.Message{{Topic: "s1", Headers: headers}, tableevent.Commit("s1")}
	r.must(errors.Join(r.producer.Send(r.t.Context(), msgs), r.producer.Commit(r.t.Context())))
}

func TestRenameBeforeFirstEvent(t *testing.T) {
	r := newRig(t)
	r.deps.Settings.Late = true
	r.start()
	r.send("s1", "d.a:1 d.x:1 d.y:1 .")
	r.shows("d.a=loading d.x=loading d.y=loading")
	r.sendRename("a", "b", "1")
	r.sendRename("x", "y", "2")
	r.sendRename("y", "x", "3")
	r.shows("d.b=streaming d.x=streaming d.y=streaming")
}

// A target of events without loads gets rows of tables that it has no description of.
func TestRenameOfUndescribedTableKeepsOrder(t *testing.T) {
	r := newEventRig(t)
	r.setBroken("x1", true)
	r.start()
	r.sendGroup("d.a", "x1")
	r.sendRename("a", "b", "1")
	r.sendGroup("d.b", "x2")
	r.sendGroup("z", "z1")
	r.has("dz", "z:z1")
	r.setBroken("x1", false)
	r.start()
	r.has("d", "d.a:x1 d.b:x2")
}

func TestCatchUpDoesNotReviveDroppedTable(t *testing.T) {
	r := newRig(t)
	r.deps.Settings.Late = true
	r.start("a")
	r.send("s1", "a:described:1 b:described:2 a:1 b:1 . b:"+string(connectors.TableDropped)+":2 z:described:3 z:1 .")
	r.shows("a=paused z=streaming")
	r.stop()
	r.send("s1", "z:2 .")
	r.start("a") // a new task tidies at once
	r.has("z", "z:described z:1 z:2")
	r.shows("a=paused z=streaming")
	r.start()
	r.shows("a=streaming z=streaming")
}
