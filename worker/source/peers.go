package source

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// peers implements connectors.Peers on the topic of the source offsets.
type peers struct {
	runner.Deps
	admin *kafka.Admin
}

// peersOf returns nil without transactions, because a note must commit with the records that it describes.
func peersOf(d runner.Deps, admin *kafka.Admin) connectors.Peers {
	if d.Settings.AtLeastOnce {
		return nil
	}
	return &peers{d, admin}
}

func notePartition(name string) map[string]any { return map[string]any{"note": name} }

func (p *peers) Note(ctx context.Context, name string) (json.RawMessage, error) {
	value, err := p.Offsets.Read(ctx, p.Kafka, p.admin, p.OffsetsTopic, p.Connector, notePartition(name))
	if err != nil {
		return nil, err
	}
	return kafka.OffsetValue(value)
}

func (p *peers) Follow(ctx context.Context, names []string, seen func(string, json.RawMessage) error) error {
	byKey := map[string]string{}
	for _, name := range names {
		key, err := kafka.OffsetKey(p.Connector, notePartition(name))
		if err != nil {
			return err
		}
		byKey[string(key)] = name
	}
	return kafka.FollowKeys(ctx, p.Kafka, p.admin, p.OffsetsTopic, slices.Collect(maps.Keys(byKey)),
		func(key string, value []byte) error { return seen(byKey[key], value) })
}

func (p *peers) Fence(ctx context.Context, task int) error {
	_, end, err := p.Producer(ctx, kafka.TransactionalID(p.ClusterID, p.Connector, task), kafka.ProducerOptions{})
	if err != nil {
		return fmt.Errorf("cannot fence task %d: %w", task, err)
	}
	end()
	return nil
}

func (p *peers) Paused() bool { return p.Gate.Paused() }
