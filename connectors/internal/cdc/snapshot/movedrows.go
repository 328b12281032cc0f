package snapshot

import (
	"slices"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
)

// An update can move a row from the unread part of its table to the part that is read: to another
// page in storage order, or to another key. No chunk then has the row, and a step may drop the
// update. So the stream follows such an update with the row as a loaded row. Both are in one batch,
// so that no crash separates them. The log does not say where the row was, so a row can be loaded
// twice.

// movedRows adds the loaded rows that the chunks of a pass may miss. It belongs to the stream's
// goroutine.
type movedRows[K Name, P Place[P]] struct {
	loads    *loadProgress[K]
	inFlight *openChunks[K, P]
}

// addTo inserts a loaded row behind each update of a batch that may have moved its row. tables has
// the shapes of the changes whose tables are being read.
func (n *movedRows[K, P]) addTo(b *cdc.Batch, tables map[*record.Table]K) {
	var out []record.Record // stays nil while no row is added
	followed := b.Followed
	for i, r := range b.Records {
		if out != nil {
			out = append(out, r)
		}
		update, _ := r.Value.(*record.ChangeEvent)
		if update == nil || update.Op != record.OpUpdate {
			continue
		}
		id, isRead := tables[update.Table]
		if !isRead || !n.mayEscape(id, update) {
			continue
		}
		if out == nil {
			out = slices.Clone(b.Records[:i+1])
		}
		out = append(out, loadedRecord(b, r.Topic, update.Table, update.After, n.sourceOf(id, update.Source)))
		n.loads.countRows(1)
		if i < followed {
			b.Followed++
		}
	}
	if out != nil {
		b.Records = out
	}
}

// mayEscape reports whether an update may take its row out of the reach of the chunks.
func (n *movedRows[K, P]) mayEscape(id K, update *record.ChangeEvent) bool {
	// A source looks up the values that the log lacks while it reads a table. If some are still
	// absent, a later change has deleted the row or changed its key.
	if !update.Table.HasKey() || !window.IsWhole(update.After) {
		return false
	}
	if r := n.loads.request(id); r != nil && r.Where != "" {
		return false
	}
	// After a restart, the log has moves before the pass continues.
	progress, current := n.loads.of(id), n.inFlight.begunPass(id)
	if current != nil {
		progress.Order = current.order
	} else if len(progress.After) == 0 {
		return false
	}
	if !progress.isInStorageOrder() {
		return changesKey(update)
	}
	return current == nil || current.noteMoved(window.AppendKey(nil, update.Table, update.After))
}

// sourceOf returns the origin of the loaded row that follows an update.
func (n *movedRows[K, P]) sourceOf(id K, update record.Source) *record.Source {
	return &record.Source{
		TimeMS: update.TimeMS, File: update.File, Pos: update.Pos, CommitPos: update.CommitPos,
		ServerID: update.ServerID, Snapshot: true, Incremental: !n.loads.planned(id), Reload: n.loads.loadedBefore(id),
	}
}

func changesKey(update *record.ChangeEvent) bool {
	return update.Before != nil && slices.ContainsFunc(update.Table.Key, func(k int) bool {
		return update.Before[k].Kind != record.KindAbsent && !update.Before[k].Equal(update.After[k])
	})
}

// noteMoved reports whether a pass has yet to give a moved row. Without it, each update of a busy
// row would load the row again.
func (p *pass) noteMoved(key []byte) (isNew bool) {
	if p.moved[string(key)] {
		return false
	}
	if p.moved == nil || len(p.moved) >= touchedMost {
		p.moved = map[string]bool{}
	}
	p.moved[string(key)] = true
	return true
}

// loadedRecord returns the record of a loaded row, for the caller to place in a batch.
func loadedRecord(b *cdc.Batch, topic string, t *record.Table, row record.Row, src *record.Source) record.Record {
	row = append(b.Datums.Take(len(row))[:0], row...)
	event := b.Events.One()
	*event = record.ChangeEvent{Table: t, Op: record.OpRead, After: row, Source: *src}
	b.Size += len(row)*cdc.DatumBytes + cdc.EventBytes
	return record.Record{
		Topic: topic, Partition: record.AnyPartition, Key: b.Key(t, row), Value: event, TimestampMS: src.TimeMS,
	}
}
