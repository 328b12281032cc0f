package api

import (
	"context"
	"net/http"
	"regexp"
	"strconv"
)

// Restarted answers POST /millrace/v1/restart-failed.
type Restarted struct {
	// Connectors of which something had failed, and how many tasks of them.
	Connectors []string `json:"connectors"`
	Tasks      int      `json:"tasks"`
}

// SkipRequest is the body of POST /millrace/v1/connectors/x/skip.
type SkipRequest struct {
	// Task that goes on behind its record; null: each that has failed at one.
	Task *int32 `json:"task,omitempty"`
	// DeadLetter copies the record to the connector's dead letter queue first. A connector without a queue gets the topic
	// NAME.dead-letters as its queue.
	DeadLetter bool `json:"dead_letter,omitempty"`
}

// SkippedRecord is a record at which a task had failed.
type SkippedRecord struct {
	Task      int32  `json:"task"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Reason    string `json:"reason"`
}

// RecordPosition is the place of a record in Kafka.
type RecordPosition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// FailedRecord returns the record that the task has failed at; false: it is no record's fault.
func (t *TaskProgress) FailedRecord() (SkippedRecord, bool) {
	at := t.FailedAt
	if at == nil {
		at = positionInText(t.Error)
	}
	if at == nil || t.State != "FAILED" {
		return SkippedRecord{}, false
	}
	return SkippedRecord{t.ID, at.Topic, at.Partition, at.Offset, positionPrefix.ReplaceAllString(t.Error, "")}, true
}

var positionPrefix = regexp.MustCompile(`^record ([a-zA-Z0-9._-]+)-(\d+)@(\d+): `)

// positionInText reads the error of a connector's program, such as the Iceberg sink. Its errors
// reach the worker as text, so the task has no FailedAt. It returns nil without a position.
func positionInText(text string) *RecordPosition {
	m := positionPrefix.FindStringSubmatch(text)
	if m == nil {
		return nil
	}
	partition, err := strconv.ParseInt(m[2], 10, 32)
	offset, tooFar := strconv.ParseInt(m[3], 10, 64)
	if err != nil || tooFar != nil {
		return nil
	}
	return &RecordPosition{m[1], int32(partition), offset}
}

// OffsetsPreview answers POST /millrace/v1/connectors/x/offsets/preview: what other offsets would mean.
type OffsetsPreview struct {
	Moves []OffsetMove `json:"moves"`
	// Text says in sentences what follows.
	Text []string `json:"text"`
}

// OffsetMove is a partition whose offset would be another one; null: none.
type OffsetMove struct {
	Partition map[string]any `json:"partition"`
	From      map[string]any `json:"from" api:"nullable"`
	To        map[string]any `json:"to" api:"nullable"`
	// Records is how many a sink or transform would skip, or below 0 process again; null: not known.
	Records *int64 `json:"records"`
}

// RestartFailed restarts all connectors and tasks that have failed.
func (c *Client) RestartFailed(ctx context.Context) (out *Restarted, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+"/restart-failed", nil, &out)
	return out, err
}

// Skip has failed tasks continue after the record at which each has failed.
func (c *Client) Skip(ctx context.Context, name string, in SkipRequest) (out []SkippedRecord, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+at(name, "/skip"), in, &out)
	return out, err
}

// PreviewOffsets tells what changing offsets would mean; no offsets: deleting them all.
func (c *Client) PreviewOffsets(ctx context.Context, name string, in Offsets) (out *OffsetsPreview, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+at(name, "/offsets/preview"), in, &out)
	return out, err
}
