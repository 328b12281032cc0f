// Package recordfault names the Kafka record at which a task has failed, so that a user can skip it.
package recordfault

import "fmt"

// Error is the failure of one record.
type Error struct {
	Topic     string
	Partition int32
	Offset    int64
	Err       error
}

// At returns the error of the record at a position.
func At(topic string, partition int32, offset int64, cause error) error {
	return &Error{topic, partition, offset, cause}
}

// Error begins with the position, which the leader reads from the text of a connector's program.
func (e *Error) Error() string {
	return fmt.Sprintf("record %s-%d@%d: %v", e.Topic, e.Partition, e.Offset, e.Err)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }
