package source

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/contracts"
)

// A row that Kafka refuses cannot wait in Kafka, so it waits in the source's log: the task stops
// before it, and tries again. A stored note can also list rows that were left out, until a later
// change or a reload replaces them.

const (
	checkOversized = "oversized rows"
	// oldValueMax is the largest old value that a change keeps if it is too large with all of them.
	oldValueMax = 64 << 10
	keyShownMax = 200
)

var oversizedNote = map[string]any{"note": "oversized.rows"}

// oversized describes the last row of a table that was left out.
type oversized struct {
	Key    string `json:"key"`
	Column string `json:"column"`
	Bytes  int    `json:"bytes"`
	// NeedsReload means that no later change of this key makes the copies complete.
	NeedsReload bool `json:"needs_reload,omitempty"`
}

// loadOversized restores the findings of earlier tasks. Only task 0 has any.
func (l *loop) loadOversized(ctx context.Context) error {
	if l.stream == nil || l.Task > 0 {
		return nil
	}
	l.oversized = map[string]oversized{}
	note, err := l.Offsets.Read(ctx, l.Kafka, l.admin, l.OffsetsTopic, l.Connector, oversizedNote)
	if text, ok := note["tables"].(string); ok {
		err = json.Unmarshal([]byte(text), &l.oversized)
	}
	l.reportOversized()
	return err
}

// oversizedChange returns the change of a record that must wait if it is too large, or nil.
func (l *loop) oversizedChange(r *record.Record) *record.ChangeEvent {
	if c, ok := r.Value.(*record.ChangeEvent); ok && l.stream.takes() && !l.Settings.Dead.TolerateAll {
		return c
	}
	return nil
}

// addOversized handles a change that is too large for the stream topic. Without its large old
// values it may fit, as it must when a user deletes or shortens the value. Otherwise the task
// retries.
func (l *loop) addOversized(
	ctx context.Context, b *bundle, r *record.Record, c *record.ChangeEvent, cause error,
) error {
	if l.Task > 0 { // task 0 reads the chunk of a helper that has stopped
		return connectors.Retriable(cause)
	}
	key := c.Table.RecordKey()
	if before, shortened := withoutLargeValues(c.Before, key); shortened && len(key) > 0 {
		change, smaller := *c, *r
		change.Before, smaller.Value = before, &change
		return l.add(ctx, b, &smaller)
	}
	row := c.After
	if row == nil {
		row = c.Before
	}
	column, bytes := "", 0
	for i, d := range row {
		if len(d.B) > bytes {
			column, bytes = c.Table.Columns[i].Name, len(d.B)
		}
	}
	err := configdef.Errorf("the source waits at the row (%s) of table %s, whose column %s has %d bytes: %w. "+
		"Or leave the column out with %s, or skip such rows with %s=all", l.keyLabel(c.Table, row), l.stream.table,
		column, bytes, cause, configdef.Ref("column.exclude.list"), configdef.Ref("errors.tolerance"))
	return connectors.Retriable(connectors.WithCode(err, connectors.CodeRowTooLarge, ""))
}

func withoutLargeValues(row record.Row, key []int) (_ record.Row, shortened bool) {
	row = slices.Clone(row)
	for i := range row {
		if len(row[i].B) > oldValueMax && !slices.Contains(key, i) {
			row[i], shortened = record.Datum{Kind: record.KindAbsent}, true
		}
	}
	return row, shortened
}

// supersedeOversized withdraws the finding that a record makes obsolete. It precedes the record's
// conversion, which may add the finding again.
func (l *loop) supersedeOversized(b *bundle, r *record.Record) {
	before := len(l.oversized)
	if before == 0 {
		return
	}
	switch v := r.Value.(type) {
	case *connectors.TableEvent:
		if v.Kind == connectors.TableDropped || v.Kind == connectors.TableReloadBegun && v.For == "" {
			delete(l.oversized, nameOf(v.Table))
		}
		for _, h := range r.Headers { // a rename reloads the table
			var former tableevent.Former
			if h.Key == tableevent.FormerHeader && json.Unmarshal(h.Value, &former) == nil {
				delete(l.oversized, former.Schema+"."+former.Name)
			}
		}
	case *record.ChangeEvent:
		row, absent := v.After, func(d record.Datum) bool { return d.Kind == record.KindAbsent }
		if v.Op == record.OpDelete {
			row = v.Before
		}
		last, known := l.oversized[l.stream.table]
		if known && !last.NeedsReload && !v.Source.Snapshot && row != nil && !slices.ContainsFunc(v.After, absent) &&
			l.keyLabel(v.Table, row) == last.Key {
			delete(l.oversized, l.stream.table)
		}
	}
	if len(l.oversized) != before {
		l.storeOversized(b)
	}
}

func (l *loop) storeOversized(b *bundle) {
	text, _ := json.Marshal(l.oversized) // strings and numbers always encode
	note := connectors.Offset{Partition: oversizedNote, Position: map[string]any{"tables": string(text)}}
	b.notes = append(slices.Clip(b.notes), note)
	l.reportOversized()
}

func (l *loop) reportOversized() {
	var findings []connectors.Finding
	for _, table := range slices.Sorted(maps.Keys(l.oversized)) {
		row := l.oversized[table]
		f := connectors.Finding{
			Code: connectors.CodeRowTooLarge, Table: table,
			Message: fmt.Sprintf("The row (%s) of table %s is too large for topic %s: column %s has %d bytes. The targets "+
				"lack this change, and all other rows continue", row.Key, table, l.stream.topic, row.Column, row.Bytes),
		}.WithFix("shorten the value, delete the row, or leave the column out with %s",
			configdef.Ref("column.exclude.list"))
		if row.NeedsReload {
			f.Action, f.Fix = connectors.ActionReload, "shorten or delete this and any other such value of the table"
		}
		findings = append(findings, f)
	}
	l.SetFindings(checkOversized, findings...)
}

// keyLabel names a row for users, as in id=7. No step has masked it, so a protected column gets a keyed
// hash (I11).
func (l *loop) keyLabel(t *record.Table, row record.Row) string {
	var parts []string
	for _, at := range t.RecordKey() {
		var value string
		switch d := row[at]; d.Kind {
		case record.KindText:
			value = strconv.Quote(string(d.B))
		case record.KindBytes:
			value = fmt.Sprintf("0x%x", d.B)
		case record.KindInt:
			value = strconv.FormatInt(d.Int(), 10)
		case record.KindFloat32:
			value = fmt.Sprint(d.Float32())
		case record.KindFloat64:
			value = fmt.Sprint(d.Float64())
		case record.KindUint, record.KindNull, record.KindAbsent:
			value = strconv.FormatUint(d.Uint(), 10)
		}
		if l.function.Protects(nameOf(t), t.Columns[at].Name) {
			value = fmt.Sprintf("%s:%.8x", contracts.Placeholder, sha256.Sum256([]byte(l.Settings.ParkSecret+value)))
		}
		parts = append(parts, t.Columns[at].Name+"="+value)
	}
	if len(parts) == 0 {
		return "without a key"
	}
	label := strings.Join(parts, ", ")
	return label[:min(len(label), keyShownMax)]
}
