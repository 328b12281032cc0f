package sink

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/iceberg/lake"
)

// Maintenance follows commits. A table without changes would keep its old snapshots and their files
// for ever, so the task visits all tables in rounds.

const (
	firstRound = 10 * time.Minute
	roundEvery = time.Hour
)

// rounds has the tables that the present round has yet to visit, and the time of the next round.
type rounds struct {
	left []string
	next time.Time
}

// maintainer decides when the task's tables are compacted, and when their snapshots expire.
type maintainer struct {
	*task
	rounds rounds
	// rested is when compaction may continue.
	rested time.Time
}

// tidy expires the old snapshots of at most one table. The next round repeats a failed attempt.
func (m *maintainer) tidy(ctx context.Context) error {
	r := &m.rounds
	if len(r.left) == 0 && time.Now().After(r.next) {
		for name := range m.tables {
			r.left = append(r.left, name)
		}
		if m.follower.Load(ctx) == nil {
			for _, s := range m.follower.States() {
				r.left = append(r.left, s.Target)
			}
		}
		slices.Sort(r.left)
		r.left, r.next = slices.Compact(r.left), time.Now().Add(roundEvery)
	}
	if len(r.left) == 0 {
		return nil
	}
	name := r.left[0]
	if r.left = r.left[1:]; name == "" {
		return nil
	}
	expire := func(tgt *target) error { return tgt.Expire(ctx, m.maintenance(time.Time{})) }
	var err error
	if tgt := m.tables[name]; tgt == nil {
		err = m.with(ctx, name, expire)
	} else if len(tgt.first) == 0 {
		err = expire(tgt)
	}
	return m.afterMaintenance(ctx, name, err)
}

// afterMaintenance returns an error of maintenance if it concerns commits too. It logs any other.
func (m *maintainer) afterMaintenance(ctx context.Context, table string, err error) error {
	if err == nil || ctx.Err() != nil || errors.Is(err, lake.ErrFenced) || errors.Is(err, lake.ErrMoved) {
		return err
	}
	m.tc.Logger.Warn("the maintenance of a table failed; the sink tries again later", "table", table, "err", err)
	return nil
}

func (m *maintainer) maintenance(until time.Time) lake.Maintenance {
	return lake.Maintenance{
		Compact: m.v.Bool(Compaction), Until: until, MaxAge: m.v.Duration(SnapshotAge),
		TableFirst: !m.v.IsSet(SnapshotAge), MaxCount: int(m.v.Int(SnapshotCount)),
	}
}

// shortestCompaction is the time for compaction between commits that follow each other closely.
const shortestCompaction = 2 * time.Second

// maintain gives compaction half an interval. Then it rests for twice as long as it has taken, so
// that the task catches up with the changes that have waited.
func (m *maintainer) maintain(ctx context.Context, tables []*target) error {
	began := time.Now()
	if began.Before(m.rested) {
		return each(tables, writersAtOnce, func(tgt *target) error { return m.maintainTable(ctx, tgt, began) })
	}
	until := began.Add(max(m.interval/2, shortestCompaction))
	err := each(tables, writersAtOnce, func(tgt *target) error { return m.maintainTable(ctx, tgt, until) })
	m.rested = time.Now().Add(2 * time.Since(began))
	return err
}

// maintainTable keeps the table quick to read. What fails there is tried again later.
func (m *maintainer) maintainTable(ctx context.Context, tgt *target, until time.Time) error {
	return m.afterMaintenance(ctx, tgt.name, tgt.Maintain(ctx, m.maintenance(until)))
}
