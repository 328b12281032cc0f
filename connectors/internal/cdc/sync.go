package cdc

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// SyncToken returns the token of a connectors.SyncSignal.
func SyncToken(data string) (int64, error) {
	var d struct {
		Token int64 `json:"token"`
	}
	if err := json.Unmarshal([]byte(data), &d); err != nil || d.Token <= 0 {
		return 0, errors.New(`the signal sync needs a positive whole number, such as {"token": 1}`)
	}
	return d.Token, nil
}

// ErrNoSync is the answer to a connectors.SyncSignal if the config does not allow it.
var ErrNoSync = errors.New("the signal sync needs " + connectors.StreamTopicKey + " and " + connectors.TableEventsKey +
	"=true, and a snapshot.mode other than initial_only")

// EventRecord returns the record of a table event.
func EventRecord(topic string, e connectors.TableEvent) record.Record {
	return record.Record{Topic: topic, Partition: record.AnyPartition, Value: &e}
}

// HasStreamTopic reports whether a config sets connectors.StreamTopicKey, which the worker declares.
func HasStreamTopic(v configdef.Values) bool {
	return strings.TrimSpace(v.Given()[connectors.StreamTopicKey]) != ""
}
