package connect_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
)

// tableSink has all optional abilities that concern tables.
type tableSink struct{ rows }

var (
	blocked = connectors.BlockedError{
		Topic: "t", Partition: 2, Offset: 3, Table: "copy", Err: errors.New("no"),
	}
	scanned = [][][]byte{{[]byte(strings.Repeat("x", 300<<10)), {0xff}}, {nil, {}}}
)

func (*tableSink) Put(context.Context, []record.Record) error { return &blocked }

// FollowTable reports the note that the previous event has left.
func (s *tableSink) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	if e.Kind == connectors.TableDropped {
		return nil, connectors.Retriable(errors.New("the server is away"))
	}
	notes, err := s.tc.Notes.Load(ctx)
	if err == nil {
		err = s.tc.Notes.Save(ctx, connectors.Note{Name: "last", Value: json.RawMessage(`{}`)})
	}
	return &connectors.Finding{Table: e.Name, Message: string(notes["last"]), Fix: sample.Topic}, err
}

func (*tableSink) PlanTargets(
	_ context.Context, _ map[string]string, tables []connectors.SurveyedTable,
) ([]connectors.TargetPlan, error) {
	return []connectors.TargetPlan{{Name: tables[0].Table.Name}}, nil
}

func (*tableSink) ScanTable(_ context.Context, _ map[string]string, name string,
	columns func([]connectors.ScannedColumn) error, row func([][]byte) error,
) error {
	err := errors.Join(columns(make([]connectors.ScannedColumn, 2)), row(scanned[0]), row(scanned[1]))
	if name == "broken" {
		return errors.New("a file is missing")
	}
	return err
}

func testTables(t *testing.T, older *connectors.Plugin) {
	if _, follows := older.NewSink().(connectors.TableFollower); follows {
		t.Error("a class gets table events that it has not announced")
	}
	ctx, config := t.Context(), map[string]string{"name": "w", "connector.class": "test-tables"}
	_, err := older.NewSink().(connectors.TargetPlanner).PlanTargets(ctx, nil, nil)
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a call that the class has not announced: %v", err)
	}
	p, _ := connectors.Lookup("test-tables")
	task := p.NewSink()
	defer task.Close()
	surveyed := []connectors.SurveyedTable{{Table: &record.Table{Name: "订单"}}}
	plans, err := task.(connectors.TargetPlanner).PlanTargets(ctx, config, surveyed)
	if err != nil || plans[0].Name != "订单" {
		t.Errorf("plans: %v, %v", plans, err)
	}
	for _, name := range []string{"whole", "broken"} {
		var got [][][]byte
		err := task.(connectors.TableScanner).ScanTable(ctx, config, name,
			func([]connectors.ScannedColumn) error { return nil },
			func(v [][]byte) error { got = append(got, [][]byte{v[0], v[1]}); return nil })
		if (err == nil) != (name == "whole") || err == nil && !reflect.DeepEqual(got, scanned) {
			t.Errorf("scan of %s: %.20q, %v", name, got, err)
		}
	}

	tc := connectors.TaskContext{Config: config, Logger: slog.New(slog.DiscardHandler), Notes: connectortest.NewNotes()}
	if err := task.Open(ctx, tc); err != nil {
		t.Fatal(err)
	}
	if got, _ := errors.AsType[*connectors.BlockedError](task.Put(ctx, nil)); !reflect.DeepEqual(got, &blocked) {
		t.Errorf("a table's error has arrived as %#v", got)
	}
	follow, sample := task.(connectors.TableFollower).FollowTable, &record.Record{Topic: "t"}
	if _, err := follow(ctx, connectors.TableEvent{Kind: connectors.TableDropped}, sample); !connectors.IsRetriable(err) {
		t.Errorf("an outage has arrived as %v", err)
	}
	for _, note := range []string{"", "{}"} {
		found, err := follow(ctx, connectors.TableEvent{Name: "a.b"}, sample)
		if err != nil || *found != (connectors.Finding{Table: "a.b", Message: note, Fix: "t"}) {
			t.Errorf("finding %v, %v", found, err)
		}
	}
}
