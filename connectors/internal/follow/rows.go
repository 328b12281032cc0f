package follow

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// skewMS bounds the difference between two clocks. A record that is so much newer than an event did not precede it.
const skewMS = 10 * 60 * 1000

// maxShapes bounds the cached versions of one table.
const maxShapes = 100

type routeKey struct {
	partition connectors.TopicPartition
	route
}

func partitionOf(r *record.Record) connectors.TopicPartition {
	return connectors.TopicPartition{Topic: r.From(), Partition: connectors.HomePartition(r.Partition)}
}

// Row returns the change that the sink must write to a table in place of c, or nil if it must skip the record. The
// sink calls it for each change, after it has found the row's key.
func (f *Follower) Row(
	ctx context.Context, table string, r *record.Record, c *record.ChangeEvent,
) (*record.ChangeEvent, error) {
	if err := f.CheckOwner(ctx, table); err != nil {
		return nil, err
	}
	f.marks.written = true
	if err := f.Load(ctx); err != nil || len(f.states) == 0 && f.Shape == tables.Mirror {
		return c, err
	}
	s := f.stateOf(table, r, c)
	renamed := s == nil
	if renamed {
		if tables.IsTombstone(c) && f.changeLogs[r.From()] {
			return nil, nil // it repeats a delete
		}
		// A function may give rows another table name than the sample, and they need the stamp too.
		s = cmp.Or(
			f.routes[routeKey{partitionOf(r), route{Target: table, Shard: f.shardOf(c)}}],
			f.routes[routeKey{partitionOf(r), route{Target: table}}],
		)
	}
	if f.precedesEvent(s, r) && (!renamed || f.shardOf(c) == s.Origin || f.ownsTopic(s, r.Topic)) {
		return nil, nil // the row was written before the table's last event
	}
	c, err := f.withShape(s, r, c)
	if s == nil || err != nil {
		return c, tables.OfTable(table, err)
	}
	return s.rewrite(c), nil
}

// precedesEvent reports whether a record comes again, and lies before the last event of a state. s may be nil.
func (f *Follower) precedesEvent(s *State, r *record.Record) bool {
	return s != nil && r.Offset < s.Next && !s.Mixed && r.TimestampMS <= s.AppliedMS+skewMS && !f.rewound(s)
}

// isPlainLoad reports whether a mirror loads, and Row passes its rows from an offset on unchanged.
func (f *Follower) isPlainLoad(s *State, from int64) bool {
	return f.Shape == tables.Mirror && f.Shard == "" && s.Loading() && !s.Stamping && len(s.Aliases) == 0 &&
		s.Next <= from && len(f.byTarget[s.Target]) == 1
}

// HasPlainLoad reports whether AdmitLoaded would accept the rows of some table.
func (f *Follower) HasPlainLoad(from int64) bool {
	return len(f.others(nil, func(s *State) bool { return f.isPlainLoad(s, from) })) > 0
}

// AdmitLoaded replaces Row for loaded rows of a topic that a helper has encoded. It reports whether
// the sink may write them as they are. from is their lowest offset.
func (f *Follower) AdmitLoaded(table, topic string, from int64) bool {
	f.marks.written = true
	states := f.StatesOf(table)
	return len(states) > 0 && f.isPlainLoad(states[0], from) && f.ownsTopic(states[0], topic)
}

// ownsTopic reports whether the rows of a topic come only from the state's table.
func (f *Follower) ownsTopic(s *State, topic string) bool {
	shares := func(o *State) bool {
		return o.partition() == s.partition() && o.Routed == topic && o.Origin != s.Origin
	}
	return topic == s.Origin || topic == s.Routed && len(f.others(s, shares)) == 0
}

// Rekeys reports whether the follower applies key changes of the record's table.
func (f *Follower) Rekeys(table string, r *record.Record, c *record.ChangeEvent) bool {
	return f.Retype && f.Truncate && f.stateOf(table, r, c) != nil
}

func (f *Follower) stateOf(table string, r *record.Record, c *record.ChangeEvent) *State {
	if f.routes == nil {
		f.routes, f.changeLogs = map[routeKey]*State{}, map[string]bool{}
		index := func(s *State, to route) {
			if key := (routeKey{s.partition(), to}); f.routes[key] == nil || f.routes[key].Next < s.Next {
				f.routes[key] = s
			}
		}
		for _, s := range f.states {
			if key := (routeKey{s.partition(), route{Target: s.Target}}); f.routes[key] == nil || s.Stamping {
				f.routes[key] = s
			}
			for _, to := range s.Routes {
				index(s, to)
				if to.Shard != "" {
					index(s, route{Target: to.Target, Shard: to.Shard})
				}
				f.changeLogs[s.Topic] = f.changeLogs[s.Topic] || to.Database != ""
			}
		}
	}
	to := route{Target: table, Database: c.Table.Database, Table: c.Table.Name, Shard: f.shardOf(c)}
	return f.routes[routeKey{partitionOf(r), to}]
}

// shardOf returns the value of a change's shard column, or "".
func (f *Follower) shardOf(c *record.ChangeEvent) string {
	if at := f.shardIndex(c.Table); at >= 0 && at < len(c.After) {
		return string(c.After[at].B)
	} else if at >= 0 && at < len(c.Before) {
		return string(c.Before[at].B)
	}
	return ""
}

// shardIndex returns the index of the shard column, or -1.
func (f *Follower) shardIndex(t *record.Table) int {
	if f.Shard == "" {
		return -1
	}
	return slices.IndexFunc(t.Columns, func(c record.Column) bool { return c.Name == f.Shard })
}

// rewrite gives a change the target's column names, and the stamp.
func (s *State) rewrite(c *record.ChangeEvent) *record.ChangeEvent {
	table := s.Aliased(c.Table)
	if table == c.Table {
		return c
	}
	out := *c
	if out.Table = table; s.Stamping && c.Before != nil {
		out.Before = append(slices.Clip(c.Before), record.Null())
	}
	if s.Stamping && c.After != nil {
		out.After = append(slices.Clip(c.After), record.Int(s.Stamp))
	}
	return &out
}

// Aliased returns the table of rewritten rows. It returns the same copy for each row, since sinks cache plans by it.
func (s *State) Aliased(src *record.Table) *record.Table {
	if t := s.shapes[src]; t != nil {
		return t
	}
	t, changed := new(*src), s.Stamping
	t.Columns = slices.Clone(src.Columns)
	for i := range t.Columns {
		if stored, ok := s.Aliases[t.Columns[i].Name]; ok {
			t.Columns[i].Name, changed = stored, true
		}
	}
	if s.Stamping {
		t.Columns = append(t.Columns, record.Column{
			Name: StampColumn, Type: "bigint", Family: record.FamilyBigInt, Nullable: true,
		})
	}
	if !changed {
		t = src
	}
	if s.shapes == nil || len(s.shapes) >= maxShapes {
		s.shapes = map[*record.Table]*record.Table{}
	}
	s.shapes[src] = t
	return t
}
