package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Broadcast returns a message of the event for each partition of a topic. It creates the topic if necessary.
func (t *Topics) Broadcast(ctx context.Context, topic string, e *tableevent.Event) ([]kafka.Message, error) {
	if err := t.Ensure(ctx, topic); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var err error
	if e.Partitions, err = t.admin.Partitions(ctx, topic); err != nil {
		return nil, fmt.Errorf("cannot read the partitions of topic %s: %w", topic, err)
	}
	settings, err := t.admin.TopicSettings(ctx, topic)
	if err != nil && !errors.Is(err, kafka.ErrRefused) {
		return nil, fmt.Errorf("cannot read the settings of topic %s: %w", topic, err)
	}
	m := kafka.Message{Topic: topic}
	// A compacted topic rejects null keys. Each event has its own key, so that none replaces another.
	if err != nil || strings.Contains(settings["cleanup.policy"], "compact") {
		m.Key = fmt.Appendf(nil, `{%q:"%d"}`, tableevent.Header, time.Now().UnixNano())
	}
	if m.Headers, err = e.Encode(); err != nil {
		return nil, err
	}
	var copies []kafka.Message
	for ; m.Partition < e.Partitions; m.Partition++ {
		copies = append(copies, m)
	}
	return copies, nil
}
