package follow

import (
	"context"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// ownedTarget adds ListingLedger.
type ownedTarget struct {
	memoryTarget
	owners map[string]guard.Owner
}

func newOwnedTarget() *ownedTarget {
	return &ownedTarget{memoryTarget{Tables: map[string]*memoryTable{}}, map[string]guard.Owner{}}
}

func (m *ownedTarget) ReadOwners(context.Context, []string) (map[string]guard.Owner, error) {
	return maps.Clone(m.owners), nil
}

func (m *ownedTarget) ListOwners(context.Context, string) (map[string]guard.Owner, error) {
	return maps.Clone(m.owners), nil
}

func (m *ownedTarget) WriteOwners(_ context.Context, owners map[string]guard.Owner) error {
	maps.Copy(m.owners, owners)
	return nil
}

// contender is a pipeline's sink. Its methods report whether the owner's record has admitted it.
type contender struct {
	*Follower
	t      *testing.T
	offset int64
}

func (m *ownedTarget) start(t *testing.T, pipeline, takeOver string, notes mapNotes) *contender {
	tc := connectors.TaskContext{
		Connector: pipeline + ".1", Tasks: 1, Notes: notes, Logger: slog.New(slog.DiscardHandler),
		Config: map[string]string{
			contract.PipelineKey: pipeline, contract.TakeOverKey: takeOver,
			tables.ReplaceEnabled: "false", tables.DropEnabled: "true",
		},
	}
	return &contender{Follower: New(tc, m, Options{Format: "${table}", Evolves: true}), t: t}
}

func (c *contender) next(table string) (*record.Record, *record.ChangeEvent) {
	c.offset++
	src := &record.Table{Name: table, Key: []int{0}, Columns: []record.Column{{Name: "id", Type: "int"}}}
	row := &record.ChangeEvent{Table: src, Op: record.OpCreate, After: record.Row{record.Int(1)}}
	return &record.Record{Offset: c.offset, Value: row}, row
}

func (c *contender) admitted(err error) bool {
	if err != nil && !isOwned(err) {
		c.t.Fatal(err)
	}
	return err == nil
}

func (c *contender) follows(e connectors.TableEvent) bool {
	e.Stream, e.Partitions, e.Origin = true, 1, e.Name
	sample, _ := c.next(e.Name)
	_, err := c.FollowTable(c.t.Context(), e, sample)
	return c.admitted(err)
}

func (c *contender) describes(table string) bool {
	return c.follows(connectors.TableEvent{Kind: connectors.TableDescribed, Name: table})
}

func (c *contender) writes(table string) bool {
	r, row := c.next(table)
	_, err := c.Row(c.t.Context(), table, r, row)
	return c.admitted(err)
}

func (c *contender) require(what string, holds bool) {
	c.t.Helper()
	if !holds {
		c.t.Fatalf("%s must %s", c.tc.Connector, what)
	}
}

func TestTakeOverStopsTheFormerOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newOwnedTarget()
		a, b := db.start(t, "a", "", mapNotes{}), db.start(t, "b", "", mapNotes{})
		a.require("get free names", a.describes("t") && a.describes("u") && a.writes("t"))
		b.require("leave an empty table alone", !b.describes("t") && !b.writes("t"))

		token, plans := singleToken("t", db.owners["t"]), []connectors.TargetPlan{{Name: "t", Exists: true}}
		PlanOwners(t.Context(), db, b.tc.Config, plans)
		b.require("plan the token", len(plans[0].Findings) == 1 && strings.Contains(plans[0].Findings[0].Fix, token))
		b = db.start(t, "b", token, mapNotes{})
		b.require("take only the named table", b.describes("t") && !b.describes("u"))
		time.Sleep(ownerAge + 1)
		a.require("lose only that table", !a.writes("t") && !a.describes("t") && a.writes("u"))
		for _, table := range []string{"t", "u"} {
			a.require("follow a drop", a.follows(connectors.TableEvent{Kind: connectors.TableDropped, Name: table}))
		}
		b.require("keep its table, and get the dropped name", db.Tables["t"] != nil && b.describes("u"))
	})
}

func TestOnlyAPlannedLoadReplacesAReleasedTable(t *testing.T) {
	db := newOwnedTarget()
	a, b := db.start(t, "a", "", mapNotes{}), db.start(t, "b", "", mapNotes{})
	a.require("release its table", a.describes("t") && ReleaseTables(t.Context(), db, a.tc.Config) == nil)
	b.require("hold a new table", !b.follows(connectors.TableEvent{Kind: connectors.TableDescribed, Name: "t", New: true}))
	b.require("load a planned table", b.describes("t"))
}

func TestTablesOfEarlierReleasesGetRecords(t *testing.T) {
	db, notes := newOwnedTarget(), mapNotes{}
	earlier := db.start(t, "", "", notes)
	earlier.require("record nothing", earlier.describes("t") && len(db.owners) == 0)
	a := db.start(t, "a", "", notes)
	a.require("record its table at the start", a.ConfirmTarget(t.Context(), true) == nil && db.owners["t"].Pipeline == "a")
}
