package connector

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/millrace/millrace/connectors"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// notes implements connectors.Notes for a sink. A task may use them only from the goroutine of its methods.
type notes struct {
	send    func(*connectorv1.SinkResponse) error
	answers chan *connectorv1.Notes
	// ended is closed when the task stops. A request waits for its answer until then, so that the next one cannot get it.
	ended <-chan struct{}
}

func (n *notes) call(q *connectorv1.UseNotes) (*connectorv1.Notes, error) {
	if err := n.send(&connectorv1.SinkResponse{Kind: &connectorv1.SinkResponse_UseNotes{UseNotes: q}}); err != nil {
		return nil, connectors.Retriable(err)
	}
	select {
	case a := <-n.answers:
		if a.Error != "" {
			return nil, connectors.Retriable(errors.New(a.Error))
		}
		return a, nil
	case <-n.ended:
		return nil, context.Canceled
	}
}

// Load implements connectors.Notes.
func (n *notes) Load(context.Context) (map[string]json.RawMessage, error) {
	a, err := n.call(&connectorv1.UseNotes{})
	all := map[string]json.RawMessage{}
	for _, note := range a.GetNotes() {
		all[note.Name] = note.Value
	}
	return all, err
}

// Save implements connectors.Notes.
func (n *notes) Save(_ context.Context, list ...connectors.Note) error {
	q := &connectorv1.UseNotes{}
	for _, note := range list {
		q.Save = append(q.Save, &connectorv1.Note{Name: plain(note.Name), Value: note.Value})
	}
	_, err := n.call(q)
	return err
}
