package connect

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

var (
	_ connectors.TargetPlanner = (*target)(nil)
	_ connectors.TableScanner  = (*target)(nil)
)

// following is a target that applies table events.
type following struct{ *target }

// newFollowing is newTarget for a class that applies table events.
func newFollowing(t *target) connectors.SinkTask {
	switch c := t.class; {
	case c.KeepsOffsets && c.Gathers:
		return &struct {
			following
			keeping
			gathering
		}{following{t}, keeping{t}, gathering{t}}
	case c.KeepsOffsets:
		return &struct {
			following
			keeping
		}{following{t}, keeping{t}}
	case c.Gathers:
		return &struct {
			following
			gathering
		}{following{t}, gathering{t}}
	}
	return following{t}
}

// FollowTable implements connectors.TableFollower.
func (f following) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	m, err := f.writer.FollowMessage(e, sample)
	if err != nil {
		return nil, err
	}
	f.stream.send(&connectorv1.SinkRequest{Kind: &connectorv1.SinkRequest_Follow{Follow: m}})
	a, err := f.await(ctx, func(a *connectorv1.SinkResponse) bool { return a.GetFollowed() != nil })
	if err != nil { // the task has ended, so the error is not the table's
		return nil, connectors.Restart(anew(err))
	}
	if found := a.GetFollowed().Finding; found != nil && a.GetFollowed().Failure == nil {
		return new(codec.FindingOf(found)), nil
	}
	return nil, f.blame(nil, a.GetFollowed().Failure)
}

// useNotes carries out a program's request for the connector's notes.
func (t *target) useNotes(ctx context.Context, q *connectorv1.UseNotes) ([]*connectorv1.Note, error) {
	if t.tc.Notes == nil {
		return nil, errors.New("this task has no notes")
	}
	if len(q.Save) > 0 {
		notes := make([]connectors.Note, len(q.Save))
		for i, n := range q.Save {
			notes[i] = connectors.Note{Name: n.Name, Value: n.Value}
		}
		return nil, t.tc.Notes.Save(ctx, notes...)
	}
	stored, err := t.tc.Notes.Load(ctx)
	var notes []*connectorv1.Note
	for name, value := range stored {
		notes = append(notes, &connectorv1.Note{Name: name, Value: value})
	}
	return notes, err
}

// targets returns the program's service Targets, if the class has announced the call. release must be called once.
func (t *target) targets(ctx context.Context, announced bool) (_ connectorv1.TargetsClient, release func(), _ error) {
	if !announced {
		return nil, nil, fmt.Errorf("the program of connector class %s lacks this call, so it may need an upgrade: %w",
			t.class.Name, errors.ErrUnsupported)
	}
	x, release, err := t.home.hosts.program(ctx, t.home.program, "")
	if err != nil {
		return nil, nil, err
	}
	return connectorv1.NewTargetsClient(x.conn), release, nil
}

// PlanTargets implements connectors.TargetPlanner.
func (t *target) PlanTargets(
	ctx context.Context, config map[string]string, tables []connectors.SurveyedTable,
) ([]connectors.TargetPlan, error) {
	client, release, err := t.targets(ctx, t.class.PlansTargets)
	if err != nil {
		return nil, err
	}
	defer release()
	q := &connectorv1.PlanTargetsRequest{Config: config}
	for _, table := range tables {
		q.Tables = append(q.Tables, codec.SurveyedMessage(table))
	}
	a, err := client.PlanTargets(ctx, q)
	if err != nil {
		return nil, plain(err)
	}
	if len(a.Plans) != len(tables) {
		return nil, fmt.Errorf("the plugin has returned %d plans for %d tables", len(a.Plans), len(tables))
	}
	plans := make([]connectors.TargetPlan, len(tables))
	for i, m := range a.Plans {
		plans[i] = codec.PlanOf(m)
	}
	return plans, nil
}

// ScanTable implements connectors.TableScanner.
func (t *target) ScanTable(ctx context.Context, config map[string]string, name string,
	columns func([]connectors.ScannedColumn) error, row func(values [][]byte) error,
) error {
	client, release, err := t.targets(ctx, t.class.ScansTables)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.ScanTable(ctx, &connectorv1.ScanTableRequest{Config: config, Name: name})
	if err != nil {
		return plain(err)
	}
	m, err := stream.Recv()
	if err != nil {
		return plain(err)
	}
	var list []connectors.ScannedColumn
	for _, c := range m.Columns {
		list = append(list, connectors.ScannedColumn{Name: c.Name, Type: c.Type})
	}
	if err := columns(list); err != nil || len(list) == 0 {
		return err
	}
	for ; err == nil; m, err = stream.Recv() {
		if err := scannedRows(m, len(list), row); err != nil {
			return err
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return plain(err)
}

func scannedRows(m *connectorv1.ScanTableResponse, width int, row func(values [][]byte) error) error {
	values, rest := make([][]byte, width), m.Values
	if rest == nil {
		rest = []byte{} // empty text is not null
	}
	for i, n := range m.Lengths {
		if len(m.Lengths)%width != 0 || int(n) > len(rest) {
			return errors.New("the plugin has sent an incomplete row")
		}
		if values[i%width] = nil; n >= 0 {
			values[i%width], rest = rest[:n:n], rest[n:]
		}
		if i%width == width-1 {
			if err := row(values); err != nil {
				return err
			}
		}
	}
	return nil
}
