package kafka

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
)

func TestRefusalKeepsReasonAndNamesACL(t *testing.T) {
	err := classify(fmt.Errorf("%w: ask the platform team", sarama.ErrTopicAuthorizationFailed))
	err = classify(onGroup.needs("Read", "g", onTopic.needs("Create", "orders", err)))
	text := err.Error()
	if !errors.Is(err, ErrRefused) || !strings.Contains(text, "ACL Create on topic orders") ||
		!strings.Contains(text, "platform team") || strings.Contains(text, "on group") {
		t.Error(err)
	}
}

func TestRecordWithoutTimestamp(t *testing.T) {
	for delta, want := range map[time.Duration]int64{0: 0, 1001 * time.Millisecond: 1000} {
		if got := timestampOf(&sarama.RecordBatch{}, &sarama.Record{TimestampDelta: delta}); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}
