package tables

import (
	"errors"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api/recordfault"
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
	return Blocks(partitionOf(r), r.Offset, recordfault.At(r.From(), r.Partition, r.Offset, err))
}

func partitionOf(r *record.Record) connectors.TopicPartition {
	return connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}
}
