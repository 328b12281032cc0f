package tables

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// Blocks notes in a *TableError which message cannot be written, so that the worker can hold it back. It returns
// other errors unchanged, and also those that a retry can fix.
func Blocks(partition connectors.TopicPartition, offset int64, err error) error {
	cause, ofTable := errors.AsType[*TableError](err)
	if !ofTable || transient(err) {
		return err
	}
	return &connectors.BlockedError{TopicPartition: partition, Offset: offset, Table: cause.Table, Err: err}
}

// BlameRecord is Blame for the record r. A table's error also names the record, as Blocks does.
func BlameRecord(index int, r *record.Record, err error) error {
	if _, ofTable := errors.AsType[*TableError](err); !ofTable || transient(err) {
		return Blame(index, err)
	}
	return Blocks(partitionOf(r), r.Offset, fmt.Errorf("record %s-%d@%d: %w", r.From(), r.Partition, r.Offset, err))
}

func partitionOf(r *record.Record) connectors.TopicPartition {
	return connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}
}

// Suspends reports whether a connector with this config continues after a table's error.
func Suspends(config map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(config["errors.tolerance"]), "all")
}

// Suspender lets the other tables continue when one table has an error. It holds back the topic partition from the
// blocked message on, and reports a finding. The sink must see to it that the next task starts at the offsets of Held.
// The zero value is ready. It belongs to one goroutine.
type Suspender struct {
	batch    []record.Record
	held     map[connectors.TopicPartition]int64
	findings map[string]connectors.Finding // by topic
}

// Put keeps records for Flush.
func (s *Suspender) Put(records []record.Record) {
	if s.batch == nil {
		s.batch = records
	} else {
		s.batch = append(slices.Clip(s.batch), records...)
	}
}

// Held returns the offset of the first message that is held back, for each suspended partition.
func (s *Suspender) Held() map[connectors.TopicPartition]int64 { return maps.Clone(s.held) }

// Flush writes the records that are not held back with task's Put and Flush.
func (s *Suspender) Flush(ctx context.Context, tc connectors.TaskContext, task connectors.SinkTask) error {
	batch := s.batch
	s.batch = nil // what fails is put again
	for {
		records, places := s.filter(batch)
		if len(records) == 0 {
			return nil
		}
		err := task.Put(ctx, records)
		if err == nil {
			err = task.Flush(ctx)
		}
		if guilty := connectors.Blamed(err); len(guilty) > 0 && places != nil {
			blames := make([]error, len(guilty))
			for i, g := range guilty {
				blames[i] = &connectors.RecordError{Index: places[g.Index], Err: g.Err}
			}
			return errors.Join(blames...)
		}
		b, ok := errors.AsType[*connectors.BlockedError](err)
		if !ok || s.holds(b.TopicPartition, b.Offset) {
			return err
		}
		s.suspend(tc, b)
	}
}

// Holds reports whether the record's partition is suspended at its offset.
func (s *Suspender) Holds(r *record.Record) bool { return s.holds(partitionOf(r), r.Offset) }

func (s *Suspender) holds(partition connectors.TopicPartition, offset int64) bool {
	first, ok := s.held[partition]
	return ok && offset >= first
}

// filter returns the records to write, and their indexes in batch. The indexes are nil while nothing is suspended.
func (s *Suspender) filter(batch []record.Record) (records []record.Record, places []int) {
	if len(s.held) == 0 {
		return batch, nil
	}
	for i := range batch {
		if r := &batch[i]; !s.holds(partitionOf(r), r.Offset) {
			records, places = append(records, *r), append(places, i)
		}
	}
	return records, places
}

func (s *Suspender) suspend(tc connectors.TaskContext, b *connectors.BlockedError) {
	if s.held == nil {
		s.held, s.findings = map[connectors.TopicPartition]int64{}, map[string]connectors.Finding{}
	}
	s.held[b.TopicPartition] = b.Offset
	cause, _ := errors.AsType[*TableError](b.Err)
	s.findings[b.TopicPartition.Topic] = connectors.Finding{
		Table:   cause.Table,
		Message: fmt.Sprintf("The sink has suspended topic %s: %v", b.TopicPartition.Topic, cause),
		Fix:     "Correct the cause and restart the connector before Kafka deletes the topic's records.",
	}
	var all []connectors.Finding
	for _, topic := range slices.Sorted(maps.Keys(s.findings)) {
		all = append(all, s.findings[topic])
	}
	tc.SetFindings("suspended topics", all...)
}
