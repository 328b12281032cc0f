package sqlsink

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// phase is how far a partition is in a reload or a drop. Its values are stored.
type phase string

const (
	// In the phases begun and ended, the partition marks the keys of its rows.
	begun phase = "begun"
	ended phase = "ended"
	// missed means that the reload has ended, but the partition has not marked all of its keys.
	missed phase = "missed"
	// finished means that the reload has ended in all partitions.
	finished phase = "finished"
	dropped  phase = "dropped"
)

// position is the stored form of a table's state in one partition of an ordinary topic.
type position struct {
	Table  string `json:"table"`
	Target string `json:"target"`
	// Columns are those of the last description. Former are earlier ones that the sink has not dropped yet.
	Columns []string `json:"columns,omitempty"`
	Former  []string `json:"former,omitempty"`
	Reload  string   `json:"reload,omitempty"`
	Phase   phase    `json:"phase,omitempty"`
	// Marks is the table of the reload's keys. Keeps says why the reload has none.
	Marks string              `json:"marks,omitempty"`
	Keeps string              `json:"keeps,omitempty"`
	Flaw  *connectors.Finding `json:"flaw,omitempty"`
	Heals bool                `json:"heals,omitempty"`
}

// marksOf returns the table of marks of a state that has one.
func marksOf(s *follow.State) string {
	name, _ := s.Details.(string)
	return name
}

func positionOf(s *follow.State) position {
	p := position{Table: s.Name, Target: s.Target, Former: s.Layout.Kept, Flaw: s.Flaw, Heals: s.Heals}
	for _, c := range s.Layout.Columns {
		p.Columns = append(p.Columns, c.Name)
	}
	r := cmp.Or(s.Begun, s.Ended)
	switch p.Reload, p.Keeps = r.ID, r.Keeps; {
	case s.Dropped:
		p.Reload, p.Phase = "", dropped
	case s.Begun.Side != "":
		p.Phase, p.Marks = begun, marksOf(s)
	case s.Loading():
	case r.Side != "":
		p.Phase, p.Marks = ended, marksOf(s)
	case r.Keeps != "":
		p.Phase = missed
	case r.ID != "":
		p.Phase = finished
	}
	return p
}

func (p position) restore(s *follow.State) {
	s.Name, s.Target, s.Details, s.Flaw, s.Heals = p.Table, p.Target, p.Marks, p.Flaw, p.Heals
	s.Layout.Kept = p.Former
	for _, name := range p.Columns {
		s.Layout.Columns = append(s.Layout.Columns, tables.KnownColumn{Name: name})
	}
	marks := follow.Reload{ID: p.Reload, Side: follow.SideKeys, Stamp: 1}
	unmarked := follow.Reload{ID: p.Reload, Keeps: cmp.Or(p.Keeps, "the sink has not followed the whole reload")}
	switch p.Phase {
	case begun:
		s.Begun = marks
	case ended:
		s.Ended = marks
	case missed:
		s.Ended = unmarked
	case finished:
		s.Ended.ID = p.Reload
	case dropped:
		s.Dropped = true
	default:
		if p.Reload != "" {
			s.Begun = unmarked
		}
	}
}

// parsePosition reads the partition and the state of a row of the states' table.
func parsePosition(table, partition, state string) (*follow.State, error) {
	var p position
	n, err := strconv.ParseInt(partition, 10, 32)
	if err == nil && n >= 0 { // other rows belong to stream topics
		err = json.Unmarshal([]byte(state), &p)
	}
	if err != nil {
		return nil, fmt.Errorf("a row of table %s is damaged; delete it: %w", table, err)
	}
	s := &follow.State{Key: partition, Partition: int32(n)}
	p.restore(s)
	return s, nil
}

// positionStore is the follow.Store of one event of an ordinary topic. It has the states of the
// event's table in all partitions, and writes them in the event's transaction.
type positionStore struct {
	*session
	tx sqldb.Transaction
	// source identifies the table. A router can send several tables to one topic.
	topic, source, origin string
	// stored has the JSON of each state by its key, and states the result.
	stored map[string]string
	states map[string]*follow.State
}

const ofTablePositions = " WHERE connector=? AND topic=? AND source=?"

// Identify implements follow.Store.
func (p *positionStore) Identify(_ *connectors.TableEvent, tp connectors.TopicPartition) *follow.State {
	return &follow.State{Key: strconv.Itoa(int(tp.Partition)), ID: p.source, Topic: p.topic, Partition: tp.Partition}
}

// Load implements follow.Store.
func (p *positionStore) Load(ctx context.Context) (states []*follow.State, err error) {
	rows, err := p.tx.Query(ctx, "SELECT concat(kpartition), state FROM "+p.dialect.Quote(p.statesTable())+
		ofTablePositions, p.tc.Connector, p.topic, p.source)
	for _, row := range rows {
		if err := p.remember(row[0], row[1]); err != nil {
			return nil, err
		}
		s, _ := parsePosition("", row[0], row[1])
		s.ID, s.Topic, s.Origin = p.source, p.topic, p.origin
		states = append(states, s)
	}
	return states, p.failed("read "+p.statesTable(), err)
}

func (p *positionStore) remember(key, state string) (err error) {
	p.stored[key] = state
	p.states[key], err = parsePosition(p.statesTable(), key, state)
	return err
}

// Save implements follow.Store.
func (p *positionStore) Save(ctx context.Context, states ...*follow.State) error {
	table, where := p.dialect.Quote(p.statesTable()), ofTablePositions+" AND kpartition=?"
	for _, s := range states {
		state, err := json.Marshal(positionOf(s))
		values := []any{s.Target, string(state), p.tc.Connector, p.topic, p.source, s.Partition}
		switch old, had := p.stored[s.Key]; {
		case err != nil || old == string(state):
		case s.Target == "":
			err = p.tx.Exec(ctx, "DELETE FROM "+table+where, values[2:]...)
		case had:
			err = p.tx.Exec(ctx, "UPDATE "+table+" SET target=?, state=?"+where, values...)
		default:
			err = p.tx.Exec(ctx, "INSERT INTO "+table+" (target, state, connector, topic, source, kpartition) "+
				"VALUES (?,?,?,?,?,?)", values...)
		}
		if err != nil { // the transaction is lost
			return connectors.Restart(p.failure("write to "+p.statesTable(), err))
		}
		if err := p.remember(s.Key, string(state)); err != nil {
			return err
		}
		if s.Target == "" {
			delete(p.stored, s.Key)
		}
	}
	return nil
}

// marks returns the tables of marks that are in use.
func (p *positionStore) marks() (names []string) {
	for _, s := range p.states {
		if s.Side() != "" && !slices.Contains(names, marksOf(s)) {
			names = append(names, marksOf(s))
		}
	}
	return names
}
