package cdc

import (
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// Syncs holds the connectors.SyncSignal that waits for an answer. Signals that wait together get one answer, with the
// highest token. It is safe for concurrent use.
type Syncs struct {
	// Ready receives a value after each Add.
	Ready chan struct{}
	token atomic.Int64
}

// NewSyncs returns a Syncs without a signal.
func NewSyncs() *Syncs { return &Syncs{Ready: make(chan struct{}, 1)} }

// Signal adds the token in the data of a signal.
func (s *Syncs) Signal(data string) error {
	var d struct {
		Token int64 `json:"token"`
	}
	if err := json.Unmarshal([]byte(data), &d); err != nil || d.Token <= 0 {
		return errors.New(`the signal sync needs a positive whole number, such as {"token": 1}`)
	}
	s.Add(d.Token)
	return nil
}

// Add adds a token. It never blocks.
func (s *Syncs) Add(token int64) {
	for old := s.token.Load(); old < token && !s.token.CompareAndSwap(old, token); {
		old = s.token.Load()
	}
	select {
	case s.Ready <- struct{}{}:
	default:
	}
}

// Take removes and returns the waiting token, or 0.
func (s *Syncs) Take() int64 { return s.token.Swap(0) }

// ErrNoSync is the answer to a connectors.SyncSignal if the config does not allow it.
var ErrNoSync = errors.New("the signal sync needs " + connectors.StreamTopicKey + " and " + connectors.TableEventsKey +
	"=true, and a snapshot.mode other than initial_only")

// EventRecord returns the record of a table event.
func EventRecord(topic string, e connectors.TableEvent) record.Record {
	return record.Record{Topic: topic, Partition: record.AnyPartition, Value: &e}
}

// keyStreamContracts is config.StreamContracts, which the worker declares.
const keyStreamContracts = "stream.contracts"

// HasStreamTopic reports whether a config sets connectors.StreamTopicKey, which the worker declares.
func HasStreamTopic(v configdef.Values) bool {
	return strings.TrimSpace(v.Given()[connectors.StreamTopicKey]) != ""
}
