package follow

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// markedTarget adds Marker, TableMarker and TypeReader.
type markedTarget struct {
	memoryTarget
	mark, tableMark int64
	err             error
}

func (m *markedTarget) ReadMark(context.Context) (int64, error) { return m.mark, m.err }

func (m *markedTarget) WriteMark(_ context.Context, mark int64) error {
	m.mark = mark
	return nil
}

func (m *markedTarget) ReadTableMarks(context.Context, []string) (map[string]int64, error) {
	return map[string]int64{"t": m.tableMark}, nil
}

func (m *markedTarget) ReadTypes(context.Context, []string) (map[string]map[string]string, error) {
	return map[string]map[string]string{"t": m.Tables["t"].Types}, nil
}

func (*markedTarget) Holds(now, _ string) bool { return now == "bigint" }

type mapNotes map[string]json.RawMessage

func (n mapNotes) Load(context.Context) (map[string]json.RawMessage, error) {
	return maps.Clone(n), nil
}

func (n mapNotes) Save(_ context.Context, notes ...connectors.Note) error {
	for _, note := range notes {
		n[note.Name] = note.Value
	}
	return nil
}

// A task finds the damage that its target has got while no task ran.
func TestConfirmTargetFindsDamage(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(*markedTarget)
		want   connectors.Code
	}{
		"none":            {func(*markedTarget) {}, ""},
		"restored target": {func(m *markedTarget) { m.mark-- }, connectors.CodeRecordsLost},
		"restored table":  {func(m *markedTarget) { m.tableMark-- }, connectors.CodeRecordsLost},
		"emptied table":   {func(m *markedTarget) { m.tableMark = 0 }, connectors.CodeCopyDiffers},
		"widened column":  {func(m *markedTarget) { m.Tables["t"].Types["id"] = "bigint" }, ""},
		"narrowed column": {func(m *markedTarget) { m.Tables["t"].Types["id"] = "tinyint" }, connectors.CodeCopyDiffers},
		"dropped column":  {func(m *markedTarget) { clear(m.Tables["t"].Types) }, connectors.CodeCopyDiffers},
		"failed check":    {func(m *markedTarget) { m.err = errors.New("denied") }, connectors.CodeCheckFailed},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, findings := t.Context(), map[string][]connectors.Finding{}
			db := &markedTarget{Tables: map[string]*memoryTable{}, tableMark: 5}
			tc := connectors.TaskContext{
				Tasks: 1, Notes: mapNotes{}, Logger: slog.New(slog.DiscardHandler),
				Findings: func(check string, list []connectors.Finding) { findings[check] = list },
			}
			f := New(tc, db, Options{Evolves: true})
			table := &record.Table{Name: "t", Key: []int{0}, Columns: []record.Column{record.ParseCanalType("int")}}
			table.Columns[0].Name = "id"
			row := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1)}}
			for offset := range int64(3) {
				e := connectors.TableEvent{Kind: connectors.TableDescribed, Name: "t", Stream: true, Partitions: 1}
				_, err := f.FollowTable(ctx, e, &record.Record{Offset: offset, Value: row})
				if err = errors.Join(err, f.ConfirmTarget(ctx, true)); err != nil {
					t.Fatal(err)
				}
			}
			c.damage(db)
			got, _ := connectors.CodeOf(New(tc, db, Options{Evolves: true}).ConfirmTarget(ctx, true))
			for _, found := range slices.Concat(slices.Collect(maps.Values(findings))...) {
				got += found.Code
			}
			if got != c.want {
				t.Errorf("got the codes %q, want %q", got, c.want)
			}
		})
	}
}
