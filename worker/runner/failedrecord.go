package runner

import (
	"errors"

	"github.com/millrace/millrace/internal/api/recordfault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// failedRecordOf returns the record that has caused an error, or nil.
func failedRecordOf(err error) *clusterv1.RecordPosition {
	at, ok := errors.AsType[*recordfault.Error](err)
	if !ok {
		return nil
	}
	return &clusterv1.RecordPosition{Topic: at.Topic, Partition: at.Partition, Offset: at.Offset}
}
