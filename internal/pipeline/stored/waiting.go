package stored

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// searchTime limits the search for a change among the records of other tables.
const searchTime = 5 * time.Second

// Search looks for a change that waits on a chain. Offsets alone do not tell, because topics also
// have tokens, marks and the changes of other targets.
type Search struct {
	Chain
	// Selects chooses the tables, by schema.name.
	Selects func(table string) bool
	// SkipsLoads leaves out loaded rows.
	SkipsLoads bool
	// Queues has the connectors whose queues for failed and slow steps count.
	Queues []Member
}

// Waiting describes a change that a Search has found.
type Waiting struct {
	// Reader is the connector for which it waits. Table is empty if it is unknown.
	Reader, Table string
	// IsHeld means that its table or row is paused or suspended, or queues for a step.
	IsHeld bool
}

// Find returns the waiting change that is nearest to the source, or nil.
func (s Search) Find(ctx context.Context, c Cluster, state backlog.State) (*Waiting, error) {
	readers := s.Readers(state)
	for i, writer := range s.Chain[:len(readers)] {
		selects := s.Selects
		if slices.ContainsFunc(s.Chain[i:], func(m Member) bool { return definition.KeepsState(m.Config) }) {
			selects = func(string) bool { return true } // a join or sum makes one table's rows from another's
		}
		found, err := s.findQueued(ctx, c, state, writer, selects)
		if found == nil && err == nil {
			found, err = s.findUnread(ctx, c, state.Pending(readers[i]), readers[i], selects)
		}
		if found != nil || err != nil {
			return found, err
		}
	}
	return nil, nil
}

func (s Search) findQueued(
	ctx context.Context, c Cluster, state backlog.State, m Member, selects func(string) bool,
) (*Waiting, error) {
	_, hasTopic := state.Topics[parked.Topic(m.Topic())]
	if !hasTopic || !slices.ContainsFunc(s.Queues, func(other Member) bool { return other.Name == m.Name }) {
		return nil, nil
	}
	log := parked.NewLog(m.Topic(), m.Config[config.ParkSecret])
	if err := c.LoadParked(ctx, log); err != nil {
		return nil, fmt.Errorf("cannot read topic %s: %w", log.Topic, err)
	}
	for _, q := range log.Queues() {
		if selects(q.Table) || slices.ContainsFunc(q.Renamed, selects) {
			return &Waiting{Reader: m.Name, Table: q.Table, IsHeld: true}, nil
		}
	}
	return nil, nil
}

var errFound = errors.New("found")

func (s Search) findUnread(
	ctx context.Context, c Cluster, pending backlog.Range, r backlog.Reader, selects func(string) bool,
) (found *Waiting, _ error) {
	bounded, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	err := ReadRecords(bounded, c, r.Topic, pending, func(m *kafka.Fetched) bool {
		label, _ := tableevent.StreamOf(m)
		isWanted := (label.Table == "" || selects(label.Table)) && r.Needs(label.Table, m.Offset)
		if isWanted && s.isChange(m, label.Table) {
			_, isHeld := r.Held[label.Table]
			found = &Waiting{Reader: r.Name, Table: label.Table, IsHeld: isHeld}
		}
		return found == nil
	})
	if err != nil && bounded.Err() != nil && ctx.Err() == nil { // the rest may have one
		return &Waiting{Reader: r.Name}, nil
	}
	return found, err
}

// isChange reports whether a message has rows, or empties a table.
func (s Search) isChange(m *kafka.Fetched, table string) bool {
	if tableevent.IsCommit(m) {
		return false
	}
	if tableevent.Is(m) {
		event, err := tableevent.Decode(m)
		return err != nil || event.RemovesRows()
	}
	isLoaded := tableevent.OriginOf(m.Headers) != tableevent.OriginLog
	return (m.Value != nil || m.Key != nil && table != "") && (!isLoaded || !s.SkipsLoads)
}

// ReadRecords passes the committed records in a range of a stream topic to visit, until that
// returns false.
func ReadRecords(
	ctx context.Context, c Cluster, topic string, r backlog.Range, visit func(*kafka.Fetched) bool,
) error {
	if r.First >= r.End {
		return nil
	}
	tp := kafka.TopicPartition{Topic: topic}
	from, end := map[kafka.TopicPartition]int64{tp: r.First}, map[kafka.TopicPartition]int64{tp: r.End}
	err := kafka.ReadRange(ctx, c.Kafka(), kafka.ConsumerOptions{MaxBytes: 1 << 20}, from, end,
		func(m kafka.Fetched) error {
			if visit(&m) {
				return nil
			}
			return errFound
		})
	if errors.Is(err, errFound) {
		return nil
	}
	return err
}
