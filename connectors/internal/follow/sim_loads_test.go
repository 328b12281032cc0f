package follow

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// This file has the loads, reloads and repairs of the simulation's source. It reads a chunk one
// tick before it writes it, and the real window applies the changes in between.

// chunkRows is the number of rows that a reload reads at once.
const chunkRows = 16

// simReload is a load, a reload or a repair.
type simReload struct {
	table, sinks string
	terms        contract.Terms
	// id is empty before the first event. next is the lowest key that the reload has not written.
	id      string
	next    int64
	isFirst bool
	// rows is nil unless it is a repair. isOrdered means that the leader repeats it for a new task.
	rows      *connectors.RepairRequest
	isOrdered bool
}

// simChunk has rows of the first simReload that the source has read, but not written.
type simChunk struct {
	table   string
	keys    []int64
	isLast  bool
	records []record.Record
	window  window.Window
}

func (s *simSource) askReload(table string, r connectors.ReloadRequest) {
	if r.Rows != nil {
		s.reloads = append(s.reloads, &simReload{table: table, rows: r.Rows, isOrdered: true})
	}
	if r.Equal {
		return
	}
	terms := contract.Terms{Asked: r.For}.With(r)
	if r.Removal == connectors.RemoveAll {
		terms = terms.Confirm(r.For)
	}
	s.reloads = append(s.reloads, &simReload{table: table, sinks: r.For, terms: terms})
}

// restartReloads stands for a new task, which begins each reload again, and forgets the signals.
func (s *simSource) restartReloads() {
	s.chunk = nil
	s.reloads = slices.DeleteFunc(s.reloads, func(r *simReload) bool { return r.rows != nil && !r.isOrdered })
	for _, r := range s.reloads {
		r.id = ""
	}
}

// advance writes a chunk and reads the next one, or writes the marker that waits for the reloads.
func (s *simSource) advance() {
	if s.chunk != nil {
		s.writeChunk(s.reloads[0])
	}
	switch {
	case len(s.reloads) > 0:
		s.readChunk(s.reloads[0])
	case s.token != 0:
		marker := control.Marker{Passed: s.token, Checked: s.token, Order: s.served, Gap: s.gap.ID}
		s.publish("", simMessage{marker: marker})
		s.token = 0
	}
}

func (s *simSource) readChunk(r *simReload) {
	s.chunk = &simChunk{table: r.table, isLast: true}
	k, shape := s.chunk, s.shapeOf(r.table)
	if r.rows != nil {
		k.keys = requestedKeys(r.rows)
		for _, key := range k.keys[:r.rows.Deletes] {
			c := &record.ChangeEvent{Table: shape, Op: record.OpDelete, Before: s.keyOnly(r.table, key)}
			k.records = append(k.records, record.Record{Value: c})
		}
	} else {
		if r.id == "" {
			r.id, r.next = s.sim.newID("reload"), 0
			s.announce(r.table, connectors.TableReloadBegun)
		}
		rest := slices.DeleteFunc(s.keys(r.table), func(key int64) bool { return key < r.next })
		k.keys, k.isLast = rest[:min(len(rest), chunkRows)], len(rest) <= chunkRows
	}
	for _, key := range k.keys {
		if row, exists := s.tables[r.table][key]; exists {
			c := &record.ChangeEvent{Table: shape, Op: record.OpRead, After: s.valuesOf(r.table, row)}
			k.records = append(k.records, record.Record{Value: c})
		}
	}
}

// noteChange passes a change of the log to the window of the open chunk.
func (s *simSource) noteChange(c *record.ChangeEvent) {
	if s.chunk == nil || s.chunk.table != c.Table.Name || s.sim.lacksWindow {
		return
	}
	op := c.Op
	if s.sim.dropsUpdatedRows {
		op = record.OpDelete
	}
	s.chunk.window.Add(window.ChangeOf(op, c.Table, keyRow(c)))
}

func (s *simSource) writeChunk(r *simReload) {
	k := s.chunk
	s.chunk = nil
	records, ok := k.window.Apply(k.records)
	if !ok {
		return
	}
	if k.window.Len() > 0 {
		s.sim.seen["changed in a chunk"] = true
	}
	headers := s.headersOf(r)
	for _, read := range records {
		c := read.Value.(*record.ChangeEvent)
		if c.Op == record.OpRead {
			c.Op = record.OpCreate
		}
		s.publish(r.table, simMessage{Message: s.encode(c, headers...)})
	}
	if !k.isLast {
		r.next = slices.Max(k.keys) + 1
		return
	}
	if r.rows == nil {
		s.announce(r.table, connectors.TableReloadEnded)
	}
	s.reloads = s.reloads[1:]
}

// headersOf returns the headers of a chunk's rows.
func (s *simSource) headersOf(r *simReload) []kafka.Header {
	headers := []kafka.Header{textHeader(tableevent.SnapshotHeader, "true")}
	if r.isFirst {
		return headers
	}
	headers = append(headers, textHeader(tableevent.ReloadHeader, "true"))
	if r.rows != nil {
		return append(headers, textHeader(connectors.ForHeader, r.rows.For), textHeader(guard.MarkHeader, r.rows.Mark))
	}
	e := connectors.TableEvent{Reload: r.id, For: r.sinks}
	r.terms.Apply(&e)
	tableevent.MarkEvent(&e, s.brokenBy())
	return append(headers, textHeader(guard.MarkHeader, tableevent.MarkOfReload(&e).String()))
}

// writeInChunk has the application change a row of the open chunk, if that has orders.
func (s *simulation) writeInChunk() {
	k := s.source.chunk
	if k == nil || k.table != simOrders || len(k.keys) == 0 {
		return
	}
	key := pick(s, k.keys)
	switch _, exists := s.source.tables[simOrders][key]; {
	case !exists:
		s.source.write(simOrders, key, simRow{key, s.newValue(), s.newCustomer()})
	case s.IntN(5) == 0:
		s.source.write(simOrders, key, simRow{})
	default:
		s.updateOrder(key)
	}
}
