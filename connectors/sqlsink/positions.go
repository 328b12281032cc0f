package sqlsink

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
)

// phase is how far a partition is in a reload or a drop. Its values are stored.
type phase string

const (
	idle phase = ""
	// begun and ended: the partition marks the keys of its rows.
	begun phase = "begun"
	ended phase = "ended"
	// missed: the reload has ended, but the partition has not marked all of its keys.
	missed phase = "missed"
	// finished: the reload has ended in all partitions.
	finished phase = "finished"
	dropped  phase = "dropped"
)

// position is the state of one source table in one partition. It is stored as JSON in the table of positions.
type position struct {
	partition int32
	Table     string `json:"table"`
	Target    string `json:"target"`
	// Columns are those of the last description. Former are earlier ones that the sink has not dropped yet.
	Columns []string `json:"columns,omitempty"`
	Former  []string `json:"former,omitempty"`
	Reload  string   `json:"reload,omitempty"`
	Phase   phase    `json:"phase,omitempty"`
	// Marks is the table of the reload's keys.
	Marks string `json:"marks,omitempty"`
}

func (p *position) marking() bool { return p.Phase == begun || p.Phase == ended }

// positions are those of one source table in all partitions of its topic.
type positions struct {
	own  *position
	list []*position // with own
	// claimed is the number of the topic's partitions that the connector reads.
	claimed int
	stored  map[int32]string // the JSON in the database
}

// agree reports whether a condition holds in all n partitions of an event. It is false if the topic has more by now.
func (all *positions) agree(n int32, holds func(*position) bool) bool {
	return len(all.list) == int(n) && all.claimed == int(n) &&
		!slices.ContainsFunc(all.list, func(p *position) bool { return !holds(p) })
}

// marks returns the tables of marks that are in use.
func (all *positions) marks() (names []string) {
	for _, p := range all.list {
		if p.marking() && !slices.Contains(names, p.Marks) {
			names = append(names, p.Marks)
		}
	}
	return names
}

// besideOffsets returns the name of a table of the sink's own, in the schema of the offsets.
func (t *task) besideOffsets(name string) string {
	if _, postgres := t.dialect.(pgDialect); postgres {
		if schema, _ := splitName(t.v.String(OffsetsTable)); schema != "" {
			return namePart(schema) + "." + name
		}
	}
	return name
}

func (t *task) positionsTable() string { return t.besideOffsets("millrace_tables") }

func shortHash(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return hex.EncodeToString(sum[:8])
}

// sourceID identifies an event's table. A router can send several tables to one topic.
func sourceID(f *following) string { return shortHash(f.Origin, f.Name) }

func (t *task) createPositions(ctx context.Context) error {
	if t.hasPositions {
		return nil
	}
	text := "text"
	if _, mysql := t.dialect.(mysqlDialect); mysql {
		text = "mediumtext"
	}
	err := t.db.define(ctx, t.dialect.createTable(t.positionsTable(), []string{
		"connector varchar(191) NOT NULL", "topic varchar(249) NOT NULL", "source varchar(16) NOT NULL",
		"kpartition int NOT NULL", "target text NOT NULL", "state " + text + " NOT NULL",
	}, []string{"connector", "topic", "source", "kpartition"}))
	t.hasPositions = err == nil
	return t.failed("create table "+t.positionsTable(), err)
}

// lockPositions stores the event's offset, and reads the positions of its table. It first locks the offsets of all
// partitions of the topic. Every flush locks its offsets, so no task commits rows of the topic meanwhile.
func (t *task) lockPositions(ctx context.Context, tx eventTx, f *following) (*positions, error) {
	claimed, err := tx.query(ctx, "SELECT topic FROM "+t.dialect.quote(t.v.String(OffsetsTable))+
		" WHERE connector=? AND topic=? ORDER BY kpartition FOR UPDATE", t.tc.Connector, f.tp.Topic)
	if err != nil {
		return nil, t.failure("lock offsets", err)
	}
	if mine, err := tx.store(ctx, t.claim(f.tp, 0), f.next); err != nil {
		return nil, t.failure("store offsets", err)
	} else if !mine {
		return nil, notMine{f.tp}
	}
	rows, err := tx.query(ctx, "SELECT concat(kpartition), state FROM "+t.dialect.quote(t.positionsTable())+
		" WHERE connector=? AND topic=? AND source=?", t.tc.Connector, f.tp.Topic, sourceID(f))
	if err != nil {
		return nil, t.failure("read "+t.positionsTable(), err)
	}
	all := &positions{claimed: len(claimed), stored: map[int32]string{}}
	for _, row := range rows {
		p, err := t.parsePosition(row[0], row[1])
		if err != nil {
			return nil, err
		}
		if all.list, all.stored[p.partition] = append(all.list, p), row[1]; p.partition == f.tp.Partition {
			all.own = p
		}
	}
	if all.own == nil {
		all.own = &position{partition: f.tp.Partition, Table: f.Name}
		all.list = append(all.list, all.own)
	}
	return all, nil
}

func (t *task) parsePosition(partition, state string) (*position, error) {
	n, err := strconv.ParseInt(partition, 10, 32)
	p := &position{partition: int32(n)}
	if err == nil {
		err = json.Unmarshal([]byte(state), p)
	}
	if err != nil {
		return nil, fmt.Errorf("a row of table %s is damaged; delete it: %w", t.positionsTable(), err)
	}
	return p, nil
}

// storePositions writes the positions that have changed, and deletes those that are no longer in the list.
func (t *task) storePositions(ctx context.Context, tx eventTx, f *following, all *positions) error {
	table, where := t.dialect.quote(t.positionsTable()), " WHERE connector=? AND topic=? AND source=?"
	key := []any{t.tc.Connector, f.tp.Topic, sourceID(f)}
	if len(all.list) == 0 {
		return t.failed("write to "+t.positionsTable(), tx.exec(ctx, "DELETE FROM "+table+where, key...))
	}
	for _, p := range all.list {
		state, err := json.Marshal(p)
		values := slices.Concat([]any{p.Target, string(state)}, key, []any{p.partition})
		switch old, had := all.stored[p.partition]; {
		case err != nil || old == string(state):
		case had:
			err = tx.exec(ctx, "UPDATE "+table+" SET target=?, state=?"+where+" AND kpartition=?", values...)
		default:
			err = tx.exec(ctx, "INSERT INTO "+table+" (target, state, connector, topic, source, kpartition) "+
				"VALUES (?,?,?,?,?,?)", values...)
		}
		if err != nil {
			return t.failure("write to "+t.positionsTable(), err)
		}
	}
	return nil
}

// restoreMarkings finds the reloads that are in progress. The task has claimed the partitions.
func (t *task) restoreMarkings(ctx context.Context) error {
	columns, err := t.db.columns(ctx, t.positionsTable())
	if t.hasPositions = len(columns) > 0; !t.hasPositions {
		return t.failed("read columns of "+t.positionsTable(), err)
	}
	rows, err := t.db.texts(ctx, "SELECT topic, concat(kpartition), state FROM "+t.dialect.quote(t.positionsTable())+
		" WHERE connector=?", t.tc.Connector)
	if err != nil && t.db.judge(err) == lasting { // the table is another user's, so this sink has written nothing to it
		t.tc.Logger.Debug("cannot read the positions of table events", "err", err)
		return nil
	}
	for _, row := range rows {
		p, err := t.parsePosition(row[1], row[2])
		if err != nil {
			return err
		}
		if p.partition < 0 { // the state of a stream topic's table
			return t.enterStream(ctx)
		}
		if p.marking() {
			t.setMarking(connectors.TopicPartition{Topic: row[0], Partition: p.partition}, p)
		}
	}
	return t.failed("read "+t.positionsTable(), err)
}
