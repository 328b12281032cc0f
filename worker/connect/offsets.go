package connect

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/millrace/millrace/connectors"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// object reads a JSON object, with its numbers as they are written.
func object(text string) (out map[string]any, err error) {
	d := json.NewDecoder(bytes.NewReader([]byte(text)))
	d.UseNumber()
	if err := d.Decode(&out); err != nil {
		return nil, fmt.Errorf("source offset %s: %w", text, err)
	}
	return out, nil
}

// offsetOf is an offset as the worker's loop takes it. A connector may have no partition: null.
func offsetOf(o *connectorv1.SourceOffset) (out connectors.Offset, err error) {
	if out.Partition, err = object(o.Partition); err != nil || o.Position == nil {
		return out, err
	}
	out.Position, err = object(*o.Position)
	return out, err
}

// stored answers a program's question for offsets.
func stored(
	ctx context.Context, q *connectorv1.ReadOffsets,
	read func(ctx context.Context, partition map[string]any) (map[string]any, error),
) *connectorv1.StoredOffsets {
	if ctx.Err() != nil {
		return &connectorv1.StoredOffsets{Id: q.Id, Error: "the plugin is stopping"}
	}
	out := &connectorv1.StoredOffsets{Id: q.Id}
	for _, text := range q.Partitions {
		o := &connectorv1.SourceOffset{Partition: text}
		partition, err := object(text)
		var at connectors.Offset
		if err == nil && partition != nil && read != nil {
			at.Position, err = read(ctx, partition)
		}
		if err == nil {
			o.Position, err = positionText(at.Position)
		}
		if err != nil {
			return &connectorv1.StoredOffsets{Id: q.Id, Error: err.Error()}
		}
		out.Offsets = append(out.Offsets, o)
	}
	return out
}

// offsetMessage is an offset as a program gets it.
func offsetMessage(o connectors.Offset) (*connectorv1.SourceOffset, error) {
	partition, err := json.Marshal(o.Partition)
	if err != nil {
		return nil, err
	}
	position, err := positionText(o.Position)
	return &connectorv1.SourceOffset{Partition: string(partition), Position: position}, err
}

// positionText is a position as JSON; nil: there is none.
func positionText(position map[string]any) (*string, error) {
	if position == nil {
		return nil, nil
	}
	b, err := json.Marshal(position)
	text := string(b)
	return &text, err
}
