package sqlsink

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// The states of stream topics have one of these values as their kpartition.
const (
	copyOwned = "-1"
	// copyLost means that another connector has adopted the target.
	copyLost = "-2"
)

// copyStore is the follow.Store of stream topics. The states commit with the rows.
type copyStore struct {
	*session
	// findingsOf is the follower's.
	findingsOf func(*follow.State) []connectors.Finding
	// committed has the stored states by their keys, and saved those of the open transaction.
	committed, saved map[string]savedCopy
	// lostTargets are the targets that another connector had adopted at lostSeen.
	lostTargets map[string]bool
	lostSeen    time.Time
}

// savedCopy is a state as JSON. It is empty if the state has no target.
type savedCopy struct {
	target, state string
	findings      []connectors.Finding
}

// Identify implements follow.Store. A connector has one state for a table, whatever its topic is.
func (*copyStore) Identify(e *connectors.TableEvent, _ connectors.TopicPartition) *follow.State {
	return newCopy(copyDetails{Connector: e.Connector, ID: tables.IDOf(e)})
}

// Load implements follow.Store.
func (c *copyStore) Load(ctx context.Context) (states []*follow.State, err error) {
	rows, err := c.db.Texts(ctx, "SELECT state FROM "+c.dialect.Quote(c.statesTable())+
		" WHERE kpartition<0 AND connector=?", c.tc.Connector)
	if err != nil {
		return nil, c.failure("read "+c.statesTable(), err)
	}
	c.committed, c.saved = map[string]savedCopy{}, map[string]savedCopy{}
	for _, row := range rows {
		s, err := c.readState(ctx, row[0])
		if err != nil {
			return nil, err
		}
		states, c.committed[s.Key] = append(states, s), savedCopy{s.Target, row[0], c.findings(s)}
	}
	c.report()
	return states, nil
}

// Save implements follow.Store.
func (c *copyStore) Save(_ context.Context, states ...*follow.State) error {
	for _, s := range states {
		c.save(s)
	}
	return nil
}

func (c *copyStore) save(s *follow.State) {
	var one savedCopy
	if s.Target != "" {
		state, _ := json.Marshal(storedCopyOf(s, c.following.Shard)) // it has only strings, numbers and booleans
		one = savedCopy{s.Target, string(state), c.findings(s)}
	}
	c.saved[s.Key] = one
}

// differ reports a copy as wrong until a later reload has ended. why completes "… because".
func (c *copyStore) differ(s *follow.State, why string) {
	s.Differ(why)
	c.save(s)
}

func (c *copyStore) findings(s *follow.State) []connectors.Finding {
	if s.Dropped || s.Naming.Aside {
		return nil
	}
	found := slices.Concat(detailsOf(s).Hazards, c.findingsOf(s), s.Question(), detailsOf(s).Answers)
	for i := range detailsOf(s).Hazards { // a reload corrects the rows, and looks for the hazards again
		found[i].Action = connectors.ActionReload
	}
	for i := range found {
		found[i].Source = detailsOf(s).Connector
	}
	return found
}

// write stores the saved states in a transaction.
func (c *copyStore) write(ctx context.Context, tx sqldb.Transaction) error {
	table, where := c.dialect.Quote(c.statesTable()), " WHERE connector=? AND topic='' AND source=?"
	for key, now := range c.saved {
		was := c.committed[key]
		if now.state == was.state {
			continue
		}
		err := c.tc.RequireSingleTask(ctx)
		switch {
		case err != nil:
			return err
		case now.state == "":
			err = tx.Exec(ctx, "DELETE FROM "+table+where, c.tc.Connector, key)
		case was.state == "":
			err = tx.Exec(ctx, "INSERT INTO "+table+" (target, state, connector, source, topic, kpartition) "+
				"VALUES (?,?,?,?,'',"+copyOwned+")", now.target, now.state, c.tc.Connector, key)
		default:
			err = tx.Exec(ctx, "UPDATE "+table+" SET target=?, state=?"+where, now.target, now.state, c.tc.Connector, key)
		}
		if err != nil {
			return c.failure("write to "+c.statesTable(), err)
		}
	}
	return nil
}

// noteCommit updates the task's findings.
func (c *copyStore) noteCommit() {
	changed := false
	for key, now := range c.saved {
		changed = changed || !slices.Equal(now.findings, c.committed[key].findings)
		if c.committed[key] = now; now.state == "" {
			delete(c.committed, key)
		}
	}
	if clear(c.saved); changed {
		c.report()
	}
}

func (c *copyStore) report() {
	var all []connectors.Finding
	for _, one := range c.committed {
		all = append(all, one.findings...)
	}
	slices.SortFunc(all, func(a, b connectors.Finding) int { return cmp.Compare(a.Message, b.Message) })
	c.tc.SetFindings("copies", foldAnswerFindings(all)...)
}

// adopt takes a table or shard over from the connector that has written it before, and returns that
// connector's layout of a whole table.
func (c *copyStore) adopt(
	ctx context.Context, tx sqldb.Transaction, target, shard string,
) (layout tables.Layout, err error) {
	table, where := c.dialect.Quote(c.statesTable()), " WHERE kpartition="+copyOwned
	rows, err := tx.Query(ctx, "SELECT connector, source, state FROM "+table+where+" AND target=? AND connector<>?",
		target, c.tc.Connector)
	for _, row := range rows {
		var former storedCopy
		if json.Unmarshal([]byte(row[2]), &former) != nil ||
			c.following.Merge && (shard == "" || former.Shard != shard && former.Shard != "") {
			continue
		}
		if len(rows) == 1 && !c.following.Merge {
			layout = former.Layout
		}
		lose := "UPDATE " + table + " SET kpartition=" + copyLost + where + " AND connector=? AND topic='' AND source=?"
		if err = tx.Exec(ctx, lose, row[0], row[1]); err != nil {
			break
		}
	}
	return layout, c.failed("write to "+c.statesTable(), err)
}

// lostAge is the time for which a task may continue to write to a target that another connector has adopted.
const lostAge = 5 * time.Second

// readLost renews lostTargets if they are old.
func (c *copyStore) readLost(ctx context.Context) error {
	if time.Since(c.lostSeen) > lostAge {
		rows, err := c.db.Texts(ctx, "SELECT target FROM "+c.dialect.Quote(c.statesTable())+
			" WHERE kpartition="+copyLost+" AND connector=?", c.tc.Connector)
		if err != nil {
			return c.failure("read "+c.statesTable(), err)
		}
		c.lostTargets, c.lostSeen = map[string]bool{}, time.Now()
		for _, row := range rows {
			c.lostTargets[row[0]] = true
		}
	}
	return nil
}

// checkOwner returns an error if another connector has adopted a target.
func (c *copyStore) checkOwner(ctx context.Context, target string) error {
	if err := c.readLost(ctx); err != nil || !c.lostTargets[target] {
		return err
	}
	err := tables.Errorf(target, "another connector has replaced the content of table %s: give each pipeline its "+
		"own tables, or merge both sources in one pipeline with a shard column", target)
	return connectors.WithCode(err, connectors.CodeNameConflict, "")
}
