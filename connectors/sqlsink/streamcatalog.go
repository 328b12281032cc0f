package sqlsink

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// Copies share the table of positions. Their kpartition has one of these values.
const (
	copyOwned = "-1"
	// copyLost means that another connector has adopted the target.
	copyLost = "-2"
)

// tableCopy is the state of one source table of a stream topic. It is stored as JSON, and commits with the rows.
type tableCopy struct {
	tables.Copy
	Layout  tables.Layout `json:"layout"`
	Dialect string        `json:"dialect,omitempty"`
	// Digest identifies the last description that was applied completely.
	Digest string `json:"digest,omitempty"`
	// Shard is the table's value in the shard column.
	Shard string `json:"shard,omitempty"`
	// Cascades are the source's unlogged foreign keys, and Unique its second unique indexes.
	Cascades []connectors.ForeignKey `json:"cascades,omitempty"`
	Unique   [][]string              `json:"unique,omitempty"`
	// Renaming and Todo let a new task finish the DDL of an event, which MySQL cannot roll back.
	Renaming *renaming  `json:"renaming,omitempty"`
	Todo     columnWork `json:"todo,omitzero"`
	// Reload is in progress, and Reloaded is the ID of the last finished one.
	Reload   *reload `json:"loading,omitempty"`
	Reloaded string  `json:"reloaded,omitempty"`
	// Differs says why the copy is wrong until its next reload. That is no error, as an error would hold the reload back.
	Differs string `json:"differs,omitempty"`
	// Hazards are properties of the target that can make the copy wrong.
	Hazards []connectors.Finding `json:"hazards,omitempty"`
}

func copyID(c tables.Copy) string { return shortHash(c.Connector, c.ID) }

// catalog holds the copies of a connector, by copyID.
type catalog struct {
	copies   map[string]*tableCopy
	byTarget map[string][]*tableCopy
	// stored is the committed JSON. changed are the copies that the open transaction may have changed.
	stored  map[string]string
	changed map[string]bool
	// findings are those of the committed copies.
	findings map[string][]connectors.Finding
	// lostTargets are the targets that another connector had adopted at lostSeen.
	lostTargets map[string]bool
	lostSeen    time.Time
}

func (s *stream) loadCopies(ctx context.Context) error {
	s.catalog = catalog{
		copies: map[string]*tableCopy{}, byTarget: map[string][]*tableCopy{}, stored: map[string]string{},
		changed: map[string]bool{}, findings: map[string][]connectors.Finding{},
	}
	rows, err := s.db.texts(ctx, "SELECT state FROM "+s.dialect.quote(s.positionsTable())+
		" WHERE kpartition<0 AND connector=?", s.tc.Connector)
	if err != nil {
		return s.failure("read "+s.positionsTable(), err)
	}
	for _, row := range rows {
		c := &tableCopy{}
		if err := json.Unmarshal([]byte(row[0]), c); err != nil {
			return fmt.Errorf("a row of table %s is damaged; delete it: %w", s.positionsTable(), err)
		}
		s.addCopy(c)
	}
	s.copiesCommitted()
	return nil
}

// touch notes that the open transaction changes a copy.
func (c *catalog) touch(one *tableCopy) { c.changed[copyID(one.Copy)] = true }

func (c *catalog) addCopy(one *tableCopy) {
	c.copies[copyID(one.Copy)] = one
	c.byTarget[one.Target] = append(c.byTarget[one.Target], one)
	c.touch(one)
}

func (c *catalog) removeCopy(one *tableCopy) {
	delete(c.copies, copyID(one.Copy))
	if c.byTarget[one.Target] = c.others(one); len(c.byTarget[one.Target]) == 0 {
		delete(c.byTarget, one.Target)
	}
	c.touch(one)
}

func (c *catalog) moveCopy(one *tableCopy, target string) {
	c.removeCopy(one)
	one.Target = target
	c.addCopy(one)
}

// others returns the other copies in the target of one.
func (c *catalog) others(one *tableCopy) []*tableCopy {
	return slices.DeleteFunc(slices.Clone(c.byTarget[one.Target]), func(o *tableCopy) bool { return o == one })
}

// differ reports a copy as wrong until a later reload has ended. why completes "… because".
func (c *catalog) differ(one *tableCopy, why string) {
	if one.Differs = why; one.Reload != nil {
		one.Reload.Heals = false
	}
	c.touch(one)
}

// encode returns "" for nil.
func (c *tableCopy) encode() string {
	if c == nil {
		return ""
	}
	state, _ := json.Marshal(c) // it has only strings, numbers and booleans
	return string(state)
}

func (s *stream) storeCopies(ctx context.Context) error {
	table, where := s.dialect.quote(s.positionsTable()), " WHERE connector=? AND topic='' AND source=?"
	for id := range s.changed {
		var err error
		c := s.copies[id]
		switch state := c.encode(); {
		case state == s.stored[id]:
		case c == nil:
			err = s.tx.exec(ctx, "DELETE FROM "+table+where, s.tc.Connector, id)
		case s.stored[id] == "":
			err = s.tx.exec(ctx, "INSERT INTO "+table+" (target, state, connector, source, topic, kpartition) "+
				"VALUES (?,?,?,?,'',"+copyOwned+")", c.Target, state, s.tc.Connector, id)
		default:
			err = s.tx.exec(ctx, "UPDATE "+table+" SET target=?, state=?"+where, c.Target, state, s.tc.Connector, id)
		}
		if err != nil {
			return s.failure("write to "+s.positionsTable(), err)
		}
	}
	return nil
}

// copiesCommitted notes the stored states, and updates the task's findings.
func (s *stream) copiesCommitted() {
	report := false
	for id := range s.changed {
		c := s.copies[id]
		if s.stored[id] = c.encode(); c == nil {
			delete(s.stored, id)
		}
		found := c.problems()
		report = report || !slices.Equal(found, s.findings[id])
		if s.findings[id] = found; len(found) == 0 {
			delete(s.findings, id)
		}
	}
	if !s.inEvent { // an event continues to change its copies after a checkpoint
		clear(s.changed)
	}
	if report {
		var all []connectors.Finding
		for _, id := range slices.Sorted(maps.Keys(s.findings)) {
			all = append(all, s.findings[id]...)
		}
		s.tc.SetFindings("copies", all...)
	}
}

func (c *tableCopy) problems() []connectors.Finding {
	switch {
	case c == nil || c.Dropped:
		return nil
	case c.Differs == "" || c.Reload != nil && c.Reload.Heals:
		return c.Hazards
	}
	return append(slices.Clip(c.Hazards), connectors.Finding{
		Table:   c.Source,
		Message: fmt.Sprintf("Table %s may differ from its source %s, because %s", c.Target, c.Source, c.Differs),
		Fix:     "reload the table with millrace pipeline table reload, or millrace connector snapshot",
	})
}

// restoreCopies returns to the committed states.
func (c *catalog) restoreCopies() {
	for id := range c.changed {
		if one := c.copies[id]; one != nil {
			c.removeCopy(one)
		}
		if one := (&tableCopy{}); json.Unmarshal([]byte(c.stored[id]), one) == nil {
			c.addCopy(one)
		}
	}
	clear(c.changed)
}

// isForeign reports whether an existing table has rows, and no other connector has recorded it as its copy.
func (t *task) isForeign(ctx context.Context, name string) (bool, error) {
	rows, err := t.db.texts(ctx, "SELECT '' FROM "+t.dialect.quote(name)+" LIMIT 1")
	if len(rows) > 0 {
		rows, err = t.db.texts(ctx, "SELECT '' FROM "+t.dialect.quote(t.positionsTable())+
			" WHERE target=? AND connector<>? LIMIT 1", name, t.tc.Connector)
		if err == nil || t.db.judge(err) == outdated { // no sink has created the table of positions
			return len(rows) == 0, nil
		}
	}
	return false, t.failed("read "+name, err)
}

// adopt takes an existing target over from the connector that has written it before. The former layout shows changed
// types and dropped columns, but its IDs mean nothing to the new source.
func (s *stream) adopt(ctx context.Context, c *tableCopy) error {
	if !s.v.Bool(tables.ReplaceEnabled) && len(s.others(c)) == 0 {
		if foreign, err := s.isForeign(ctx, c.Target); foreign || err != nil {
			return cmp.Or(err, fmt.Errorf("table %s already has rows, which the first load would delete: empty it, choose "+
				"another name with a route, or set %s=true (on_existing: replace in a pipeline)",
				c.Target, tables.ReplaceEnabled))
		}
	}
	table, where := s.dialect.quote(s.positionsTable()), " WHERE kpartition="+copyOwned
	rows, err := s.query(ctx, s.positionsTable(), "SELECT connector, source, state FROM "+table+where+
		" AND target=? AND connector<>?", c.Target, s.tc.Connector)
	for _, row := range rows {
		var former tableCopy
		if json.Unmarshal([]byte(row[2]), &former) != nil || s.following.Merge && (c.Shard == "" || former.Shard != c.Shard) {
			continue
		}
		if len(rows) == 1 && !s.following.Merge {
			c.Layout = former.Layout
			for i := range c.Layout.Columns {
				c.Layout.Columns[i].ID = 0
			}
		}
		lose := "UPDATE " + table + " SET kpartition=" + copyLost + where + " AND connector=? AND topic='' AND source=?"
		if err := s.tx.exec(ctx, lose, row[0], row[1]); err != nil {
			return s.failure("write to "+s.positionsTable(), err)
		}
	}
	return err
}

// lostAge is the time for which a task may continue to write to a target that another connector has adopted.
const lostAge = 5 * time.Second

// checkOwner returns an error if another connector has adopted a target.
func (s *stream) checkOwner(ctx context.Context, target string) error {
	if time.Since(s.lostSeen) > lostAge {
		rows, err := s.db.texts(ctx, "SELECT target FROM "+s.dialect.quote(s.positionsTable())+
			" WHERE kpartition="+copyLost+" AND connector=?", s.tc.Connector)
		if err != nil {
			return s.failure("read "+s.positionsTable(), err)
		}
		s.lostTargets, s.lostSeen = map[string]bool{}, time.Now()
		for _, row := range rows {
			s.lostTargets[row[0]] = true
		}
	}
	if s.lostTargets[target] {
		return tables.Errorf(target, "another connector has replaced the content of table %s: give each pipeline its "+
			"own tables, or merge both sources in one pipeline with a shard column", target)
	}
	return nil
}
