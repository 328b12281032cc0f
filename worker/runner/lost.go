package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/kafka"
)

// A pipeline's sink or step must read each record of its input. After a gap nobody knows which
// tables have changed, so the task fails until a reload replaces the pipeline's connectors. If a
// user moves its offsets instead, the leader records the gap.

// lossNote is the name of the note that keeps such a task failed. Without it, the task would
// continue silently when a topic that was created again has grown to the old offset.
const lossNote = "records-lost"

type loss struct {
	Cause string `json:"cause"`
	Epoch uint64 `json:"epoch"`
}

// Stranded marks the error of a task that cannot continue at its offsets. A plain connector gets
// the advice appended. A pipeline gets a reload, because other offsets would leave its copy wrong.
func (d Deps) Stranded(err error, code connectors.Code, advice string) error {
	if d.Pipeline != "" {
		return connectors.WithCode(err, code, connectors.ActionReset)
	}
	return connectors.WithCode(fmt.Errorf("%w. %s", err, advice), code, "")
}

// Command returns a command of millrace with the connector's name as its operand.
func (d Deps) Command(words string) string { return shell.Command("millrace "+words, d.Connector) }

// Explain adds the way out to an error of reading the input.
func (d Deps) Explain(err error) error {
	if !errors.Is(err, kafka.ErrOutOfRange) {
		return err
	}
	if !errors.Is(err, kafka.ErrLost) {
		err = fmt.Errorf("%w: records were deleted before the task had read them, or the topic was created again", err)
	}
	return d.Stranded(err, connectors.CodeRecordsLost, "To continue with the records that exist, stop the connector "+
		"and delete the partition's offset: "+d.Command("connector offsets set")+` -f FILE, with "offset": null`)
}

// Input is the state of a task's input at its start.
type Input struct {
	Partitions []kafka.TopicPartition
	// Stored are the group's offsets, and Notes the connector's notes.
	Stored map[kafka.TopicPartition]int64
	Notes  map[string]json.RawMessage
	// WasRead reports whether a task has read a partition without an offset since an epoch.
	WasRead func(tp kafka.TopicPartition, since uint64) (bool, error)
}

// CheckGap fails if a pipeline's sink or step would begin after records that it has not read.
func (d Deps) CheckGap(ctx context.Context, a *kafka.Admin, in Input) error {
	gap := func(cause string) error { return d.Stranded(errors.New(cause), connectors.CodeRecordsLost, "") }
	var earlier loss
	if json.Unmarshal(in.Notes[lossNote], &earlier) != nil {
		earlier = loss{}
	}
	// Spread tasks share the note, so a move of another task's offset also ends the failure.
	var lastMove uint64
	for _, topic := range d.Settings.Topics {
		lastMove = max(lastMove, d.VoidBelow(connectors.TopicPartition{Topic: topic}))
	}
	for _, tp := range in.Partitions {
		moved := d.VoidBelow(connectors.TopicPartition(tp))
		lastMove = max(lastMove, moved)
		if _, known := in.Stored[tp]; known {
			continue
		}
		missed, err := in.WasRead(tp, moved)
		if err == nil && !missed && moved == 0 {
			var first map[kafka.TopicPartition]int64
			first, err = a.ListOffsets(ctx, tp.Topic, kafka.Earliest)
			missed = first[tp] > 0
		}
		if err != nil {
			return err
		}
		if missed {
			return gap(fmt.Sprintf("the task has missed records of topic %s: the topic or the consumer group was "+
				"deleted, or the topic's first records have expired", tp.Topic))
		}
	}
	if earlier.Cause != "" && earlier.Epoch >= lastMove {
		return gap(earlier.Cause)
	}
	return nil
}

// CheckRange fails if Kafka has deleted the records at which a pipeline's task starts. The first
// fetch would fail too, but the pipeline would count as streaming until then.
func (d Deps) CheckRange(ctx context.Context, a *kafka.Admin, from map[kafka.TopicPartition]int64) error {
	if d.Pipeline == "" {
		return nil
	}
	for tp, offset := range from {
		first, err := a.ListOffsets(ctx, tp.Topic, kafka.Earliest)
		if err != nil {
			return err
		}
		if offset < first[tp] {
			return d.Explain(fmt.Errorf("cannot read %v at offset %d: %w", tp, offset, kafka.ErrOutOfRange))
		}
	}
	return nil
}

// NoteGap stores the error of a pipeline's task if it says that records are lost. It returns err.
func (d Deps) NoteGap(ctx context.Context, a *kafka.Admin, err error) error {
	if errors.Is(err, kafka.ErrLost) && !errors.Is(err, kafka.ErrOutOfRange) { // Explain marks a reader's loss
		err = d.Stranded(err, connectors.CodeRecordsLost, "")
	}
	if code, _ := connectors.CodeOf(err); d.Pipeline == "" || code != connectors.CodeRecordsLost {
		return err
	}
	notes := NewNotes(d, a)
	defer notes.Close()
	value, _ := json.Marshal(loss{err.Error(), d.Epoch}) // it has only text and a number
	if failed := notes.Save(ctx, connectors.Note{Name: lossNote, Value: value}); failed != nil {
		d.Logger.Warn("cannot store that the task has lost records", "err", failed)
	}
	return err
}
