package source

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/ledger"
	"github.com/millrace/millrace/worker/runner"
)

// offsets reads the stored offsets of one attempt.
type offsets struct {
	runner.Deps
	admin *kafka.Admin
	// some: the connector is known to have offsets in the topic.
	some atomic.Bool
	// first: it has none, and nobody remembers any.
	first atomic.Bool
}

// of returns the stored offset of a source partition; nil: it never had one. That the connector has none at all,
// though it has stored some, is an error: begun anew as if for the first time, the source would leave out what was
// deleted meanwhile (I5).
func (o *offsets) of(ctx context.Context, partition map[string]any) (map[string]any, error) {
	position, err := o.Offsets.Read(ctx, o.Kafka, o.admin, o.OffsetsTopic, o.Connector, partition)
	if err != nil {
		return nil, err
	}
	if position != nil {
		o.some.Store(true)
		o.noted()
		return position, nil
	}
	if o.some.Load() {
		return nil, nil
	}
	if !o.Progress.HasOffsets() {
		o.first.Store(true)
		return nil, nil
	}
	stored, err := kafka.ReadOffsets(ctx, o.Kafka, o.OffsetsTopic, o.Connector)
	if err != nil {
		return nil, err
	}
	if len(stored) == 0 {
		return nil, o.lost(ctx)
	}
	o.some.Store(true) // this partition is new
	return nil, nil
}

// noted has the leader remember that there are offsets.
func (o *offsets) noted() {
	if !o.Settings.OffsetsEnd {
		o.Progress.NoteOffsets()
	}
}

func (o *offsets) lost(ctx context.Context) error {
	set := o.Command("connector offsets set") + " -f FILE"
	goOn := "store the offset to continue from (" + set + ")"
	if file := o.booked(ctx, math.MaxUint64); file != "" {
		goOn = "continue at the old position, if the source still has it: " + set + ", with " + file + " in the file"
	}
	err := configdef.Errorf("topic %s has no offset of this source, although the source has stored some: the topic "+
		"was deleted or emptied, or the source now uses another one (%s)", o.OffsetsTopic,
		configdef.Ref("offsets.storage.topic"))
	return o.Stranded(err, connectors.CodePositionLost, fmt.Sprintf("Stop the connector, and either %s, or start again "+
		"from the beginning (%s). In the second case, rows that were deleted at the source in the meantime stay in the "+
		"copies; %s --sink SINK --repair deletes them",
		goOn, o.Command("connector offsets reset"), o.Command("verify table --source")))
}

// tellAnew says that a connector begins as if for the first time though one of its name has written before: it was
// deleted and made again, and the offsets that its successor was to find are gone. After a reset that is wanted, so it
// is no error.
func (o *offsets) tellAnew(ctx context.Context) {
	if !o.first.Load() || o.some.Load() || o.Settings.OffsetsEnd {
		return
	}
	file := o.booked(ctx, o.Epoch)
	if file == "" {
		return
	}
	text := fmt.Sprintf(
		"the connector starts from the beginning, because topic %s has no offset of this connector. But the ledger has records of an earlier connector %s. To continue at its position, stop the connector and run millrace connector offsets set %s -f FILE, with %s in the file",
		o.OffsetsTopic, o.Connector, shell.Word(o.Connector), file,
	)
	o.Logger.Warn("the connector starts from the beginning, although an earlier connector with its name has written records", "reason", text)
	o.Progress.Notice(text)
}

// bookedLimit bounds the search for the last place: the ledger may be long.
const bookedLimit = 20 * time.Second

// booked is the last place that the ledger has of each source partition from epochs before one, in the form in which
// offsets are set; empty: it has none.
func (o *offsets) booked(ctx context.Context, before uint64) string {
	if o.Settings.Ledger == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, bookedLimit)
	defer cancel()
	type offset struct {
		Partition json.RawMessage `json:"partition"`
		Offset    json.RawMessage `json:"offset"`
	}
	last := map[string]offset{}
	err := ledger.Entries(ctx, o.Kafka, o.admin, o.Settings.Ledger, o.Connector, func(e *ledger.Entry) error {
		if e.Epoch >= before {
			return nil
		}
		for _, p := range e.To {
			var key []json.RawMessage // connector, partition
			if json.Unmarshal(p.Key, &key) == nil && len(key) == 2 {
				last[string(p.Key)] = offset{key[1], p.Position}
			}
		}
		return nil
	})
	if err != nil || len(last) == 0 {
		return "" // the error that asks for it says more than this one
	}
	var file struct {
		Offsets []offset `json:"offsets"`
	}
	for _, x := range last {
		file.Offsets = append(file.Offsets, x)
	}
	b, err := json.Marshal(file)
	if err != nil {
		return ""
	}
	return string(b)
}
