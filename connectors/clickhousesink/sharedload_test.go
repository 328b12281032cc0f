package clickhousesink

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var streamPartition = connectors.TopicPartition{Topic: "t"}

// startStream replaces the bench's task by the next one of a pipeline's sink.
func (b *bench) startStream() {
	b.t.Helper()
	tc := b.tc
	if tc.Epoch++; tc.Notes == nil {
		tc.Notes = connectortest.NewNotes()
	}
	clear(b.findings)
	b.task = b.admin.sink(b.t, tc, tables.RenameEnabled, "true", tables.RetypeEnabled, "true",
		tables.TruncateEnabled, "true", tables.Evolution, "evolve")
	must(b.t, b.ConfirmTarget(b.t.Context(), true))
}

// follow applies a table event at the next offset.
func (b *bench) follow(kind connectors.TableEventKind, reload string, src *record.Table) *connectors.Finding {
	b.t.Helper()
	b.offset++
	e := connectors.TableEvent{
		Kind: kind, Reload: reload, Name: "shop." + src.Name, Origin: src.Name, Stream: true, Partitions: 1,
	}
	sample := event(src, record.OpCreate, slices.Repeat(record.Row{record.Int(1)}, len(src.Columns))...)
	found, err := b.FollowTable(b.t.Context(), e, &record.Record{Topic: "t", Offset: b.offset, Value: sample})
	must(b.t, err)
	return found
}

func TestSharedLoad(t *testing.T) {
	b, ctx, src := newBench(t, false), t.Context(), shop("t", "id int", "val int")
	b.startStream()
	helper := b.admin.sink(t, connectors.TaskContext{Task: 1, Tasks: 2})
	offer := func(block int32) {
		t.Helper()
		must(t, b.OfferLoad(ctx, streamPartition, b.offset+1, block))
	}
	// help stores a row whose key is the block. meanwhile runs after the helper has read the offer.
	help := func(block int32, src *record.Table, meanwhile func()) error {
		_, err := helper.WriteBlock(ctx, streamPartition, block, b.offset, func(offered int64) ([]record.Record, error) {
			meanwhile()
			row := event(src, record.OpRead, record.Int(int64(block)), record.Int(1))
			return []record.Record{{Topic: "t", Offset: offered, Value: row}}, nil
		})
		return err
	}
	take := func(block int32, want bool) {
		t.Helper()
		if got, err := b.TakeBlock(ctx, streamPartition, block); got != want || err != nil {
			t.Fatalf("block %d: helped %t, %v", block, got, err)
		}
	}
	b.follow(connectors.TableReloadBegun, "first", src)
	b.add(src, 0, 1)
	offer(0)
	must(t, help(1, src, func() {}))
	b.expect("SELECT id FROM t", "0")
	take(1, true)
	take(1, true)
	b.expect("SELECT id, _version - (SELECT max(base) FROM millrace_versions) FROM t ORDER BY id", "0\t2 1\t3")
	b.offset++ // the helper's row has this offset

	must(t, help(2, src, func() { take(2, false) }))
	take(2, false) // the helper was late

	wide := shop("t", "id int", "val bigint")
	if err := help(3, wide, func() {}); err == nil {
		t.Error("the helper has changed the table")
	}
	must(t, help(4, src, func() {}))
	b.add(wide, 0, 2)
	take(4, false) // it has the former types

	must(t, help(5, wide, func() {}))
	b.offset++
	b.follow(connectors.TableDescribed, "first", wide)
	take(5, false) // it precedes an event, as after a restart

	offer(blocksPerPartition)
	b.expect("SELECT block FROM "+b.loadOwner.load.table, fmt.Sprint(blocksPerPartition))
	must(t, help(20, wide, func() {
		b.startStream()
		must(t, b.WithdrawLoad(ctx, streamPartition))
		offer(blocksPerPartition)
	}))
	take(20, false) // it is meant for the former task

	b.follow(connectors.TableReloadBegun, "second", wide)
	must(t, b.WithdrawLoad(ctx, streamPartition))
	offer(30)
	if offered, err := helper.OfferedLoad(ctx, streamPartition); offered >= 0 {
		t.Errorf("a reload with stamps has the offer %d, %v", offered, err)
	}
	b.expect("SELECT id, val FROM t FINAL ORDER BY id", "0\t2 1\t1")
	b.expect("SHOW TABLES", "millrace_versions t")
	if found := slices.Concat(slices.Collect(maps.Values(b.findings))...); len(found) > 0 {
		t.Errorf("findings: %+v", found)
	}
}
