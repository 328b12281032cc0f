package transform

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// A source can fail to look up a value that its log lacks, because the row is gone by then. A step
// that expects the column would stop its table. So it gets a stand-in there, and its result loses
// all that it may have computed from that.

// lostColumns returns the columns that a change lacks after a failed look-up.
func lostColumns(m *kafka.Fetched, c *change.Change) (names []string) {
	if c.Op == change.Delete || len(c.Row) == len(c.Table.Columns) ||
		!tableevent.Has(m.Headers, connectors.EventsOnlyHeader) {
		return nil
	}
	for i := range c.Table.Columns {
		if name := c.Table.Columns[i].Name; c.Row.Get(name) == nil {
			names = append(names, name)
		}
	}
	return names
}

// withLostValues returns a change's row with stand-ins for its lost columns, if the step may
// read one.
func (r *changeRunner) withLostValues(m *kafka.Fetched, c *change.Change) change.Row {
	lost := lostColumns(m, c)
	if r.destination || r.mayRead != nil && !slices.ContainsFunc(lost, r.mayRead) {
		return c.Row
	}
	row := slices.Clip(c.Row)
	for _, name := range lost {
		row = append(row, standIn(columnNamed(c.Table, name)))
	}
	return row
}

// standIn returns an empty value, because NULL would fail a step that has never seen one.
func standIn(c *record.Column) *change.Field {
	f := &change.Field{Name: c.Name}
	switch c.Family {
	case record.FamilyText, record.FamilyVarchar, record.FamilyChar, record.FamilyXML:
		f.Type = change.Text
	case record.FamilyBlob:
		f.Type = change.Bytes
	case record.FamilyJSON:
		f.Type, f.Value = change.JSON, []byte("{}")
	default:
	}
	return f
}

// decidesOnStandIns reports whether a stand-in may have made a step fail an update, drop it, or let it
// pass a filter. No retry would do better, so the update must not wait. The targets that need it
// ask instead.
func (r *changeRunner) decidesOnStandIns(m *kafka.Fetched, c *change.Change, result *transformv1.ChangeResult) bool {
	if c.Op != change.Update || len(r.withLostValues(m, c)) == len(c.Row) {
		return false
	}
	switch result.Action {
	case transformv1.Action_ACTION_UNSPECIFIED:
		return false
	case transformv1.Action_ACTION_FAIL:
		return !result.Retriable
	default:
		return r.mayDrop || len(result.Changes) == 0
	}
}

// dropGuesses reduces the result of such a row to its key and the values that the row had.
func (r *changeRunner) dropGuesses(m *kafka.Fetched, from *change.Change, result *change.Result) {
	if len(r.withLostValues(m, from)) == len(from.Row) {
		return
	}
	isGuess := func(f *change.Field) bool {
		isOrigin := func(given *change.Field) bool {
			isRenamed := len(f.Value) > 0 // NULL and empty values are the usual results of a guess
			return (given.Name == f.Name || isRenamed) && given.Type == f.Type && bytes.Equal(given.Value, f.Value)
		}
		return !slices.Contains(result.Key, f.Name) && !slices.ContainsFunc(from.Row, isOrigin)
	}
	result.Row = slices.DeleteFunc(slices.Clone(result.Row), isGuess)
}
