package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
)

// Notes implements connectors.Notes on the topic of the source offsets. It belongs to one goroutine.
type Notes struct {
	d        Deps
	admin    *kafka.Admin
	producer *kafka.Producer // nil until something is saved, and after an error
	parts    int32           // of the topic, when the producer was made
	undo     func()
}

// NewNotes returns the notes of a task's connector.
func NewNotes(d Deps, admin *kafka.Admin) *Notes { return &Notes{d: d, admin: admin} }

// notesLimit bounds one attempt to read or write notes, and notesAttempts their number.
const notesLimit, notesAttempts = 30 * time.Second, 10

// repeatOnTimeout repeats an attempt that a slow broker has made too long. Some callers continue
// without their notes after an error, until the task restarts.
func repeatOnTimeout(ctx context.Context, attempt func(context.Context) error) (err error) {
	for range notesAttempts {
		bounded, cancel := context.WithTimeout(ctx, notesLimit)
		err = attempt(bounded)
		if cancel(); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			break
		}
	}
	return err
}

// Load implements connectors.Notes.
func (n *Notes) Load(ctx context.Context) (map[string]json.RawMessage, error) {
	var found map[string]json.RawMessage
	err := repeatOnTimeout(ctx, func(ctx context.Context) (err error) {
		found, err = kafka.ReadNotes(ctx, n.d.Kafka, n.admin, n.d.OffsetsTopic, n.d.Connector)
		return err
	})
	if err != nil {
		return nil, connectors.Retriable(fmt.Errorf("cannot read the task's notes in topic %s: %w",
			n.d.OffsetsTopic, err))
	}
	return found, nil
}

// Save implements connectors.Notes.
func (n *Notes) Save(ctx context.Context, list ...connectors.Note) error {
	err := repeatOnTimeout(ctx, func(ctx context.Context) (err error) {
		if err = n.save(ctx, list); err != nil {
			n.Close()
		}
		return err
	})
	if err != nil {
		return connectors.Retriable(fmt.Errorf("cannot write the task's notes to topic %s: %w", n.d.OffsetsTopic, err))
	}
	return nil
}

func (n *Notes) save(ctx context.Context, list []connectors.Note) error {
	if n.producer == nil {
		if err := n.admin.EnsureTopic(ctx, n.d.OffsetsTopic, kafka.OffsetsTopicConfig()); err != nil {
			return err
		}
		parts, err := n.admin.Partitions(ctx, n.d.OffsetsTopic)
		if err != nil {
			return err
		}
		p, err := kafka.NewProducer(ctx, n.d.Kafka, "", kafka.ProducerOptions{})
		if err != nil {
			return err
		}
		n.producer, n.parts, n.undo = p, parts, n.d.Live.OnCut(func() { _ = p.Close() })
	}
	msgs := make([]kafka.Message, len(list))
	for i, x := range list {
		var err error
		if msgs[i], err = kafka.NoteMessage(n.d.OffsetsTopic, n.parts, n.d.Connector, x.Name, x.Value); err != nil {
			return err
		}
	}
	if err := n.producer.Send(ctx, msgs); err != nil {
		return err
	}
	return n.producer.Commit(ctx)
}

// Close releases the producer. A later Save creates a new one.
func (n *Notes) Close() {
	if n.producer != nil {
		n.undo()
		_ = n.producer.Close()
		n.producer = nil
	}
}
