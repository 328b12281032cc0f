package postgrescdc

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// restoreTables sets the known tables at the start of a task, after the plan of the initial snapshot. stored is nil if
// the task has no notes; it then takes the tables as the survey has them.
func (s *stream) restoreTables(stored *knownTables, v *survey, p *position) error {
	if s.known = stored; stored == nil {
		s.known = newKnownTables()
		s.known.revision = p.revision
		s.known.prune(v)
	}
	if err := s.joined(p); err != nil {
		return err
	}
	if stored != nil {
		s.restoreNewTables(v, p)
	}
	s.lastNames = v.info.names
	expected := s.snap.Expected()
	for _, t := range v.tables {
		id := t.id()
		reads := s.known.byName[id] == nil && s.snap.Reading(id) && !slices.Contains(expected, id)
		if t.published && (stored == nil || reads) {
			s.known.put(&t.tableState)
		}
	}
	s.partitions.Store(new(s.known.partitions()))
	if v.horizon > 0 { // notePartitions needs a survey from after the creation of the slot
		signal(s.wake)
	}
	return nil
}

// joined requests the rows of tables that the filter did not capture when the position was written.
func (s *stream) joined(p *position) error {
	if !s.set.ReadsNew() || p.Captured == "" {
		return nil
	}
	old, err := filters.Parse(p.Captured)
	if err != nil {
		return fmt.Errorf("the field \"captured\" of the stored offset is invalid: %w", err)
	}
	expected := s.snap.Expected()
	for id := range s.published {
		if !old.Table(id.schema, id.name) && !slices.Contains(expected, id) && s.known.byName[id] == nil {
			s.join(id)
		}
	}
	return nil
}

// join requests the rows of a table that has no copies yet.
func (s *stream) join(id tableID) {
	s.log.Info("a new table matches the config; the connector reads its rows while it follows the log", "table", id)
	s.snap.Join(id)
}

// adopt waits until the stream has reached a survey, and applies its changes. A snapshot must not start earlier: it
// leaves out rows that the stream delivers meanwhile, and these would still have their old values.
func (s *stream) adopt(ctx context.Context, v *survey) error {
	if err := s.subscribe(ctx, v); err != nil {
		return err
	}
	var changes []tableChange
	var news bool
	var horizon int64
	if err := s.snap.Do(ctx, func() {
		changes, horizon = s.known.compare(v), s.known.Horizon
		news = len(changes)+len(v.expected)+len(s.known.Sightings)+len(s.known.Truncated) > 0 || v.newest > s.known.Newest
		dropped, unknown := s.unannounced(v)
		if news = news || len(dropped)+len(unknown)+len(s.known.Routed) > 0; !news {
			s.adopted, s.lastChanges = max(s.adopted, v.number), v.changes
			if s.adopted == v.number {
				s.known.notePartitions(v)
			}
		}
	}); err != nil || !news {
		return err
	}
	defer signal(s.doubt) // surveys continue until one has no news
	c, err := s.set.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	if err := v.findSurvivors(ctx, c, changes, horizon); err != nil {
		return err
	}
	waiting := slices.Clone(v.expected)
	for _, change := range changes {
		if change.unlocked && change.cause != "" && s.set.ReadsNew() && !slices.Contains(waiting, change.id) {
			waiting = append(waiting, change.id)
		}
	}
	if err := s.awaitWriters(ctx, c, waiting); err != nil {
		return err
	}
	end, err := c.logEnd(ctx)
	if err != nil {
		return err
	}
	c.close() // the stream can be hours behind
	for reached := false; ; {
		if derr := s.snap.Do(ctx, func() {
			if reached = s.at >= end; reached {
				err = s.applySurvey(ctx, v)
			} else if s.recv != nil {
				s.recv.tell(true)
			}
		}); derr != nil {
			return derr
		}
		if reached {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitWriters waits for all current write transactions, if tables are to be read: the log may lack their changes.
func (s *stream) awaitWriters(ctx context.Context, c *conn, tables []tableID) error {
	if len(tables) == 0 {
		return nil
	}
	var findings []connectors.Finding
	for _, id := range tables {
		findings = append(findings, waitFinding(id.String(), "The snapshot of table "+id.String()))
	}
	defer s.findings(checkWaiting)
	since := time.Now()
	return settled(ctx, c, func() {
		if findings != nil && time.Since(since) > watchTablesEvery {
			s.findings(checkWaiting, findings...)
			findings = nil
		}
	})
}

// applySurvey makes a survey the known state. The stream has passed the survey's position.
func (s *stream) applySurvey(ctx context.Context, v *survey) error {
	if v.number < s.adopted {
		return nil
	}
	changes := s.known.compare(v)
	for _, c := range changes { // nothing is applied, so the next task finds the same changes
		if c.lostPartition && s.set.stopsAtUnlogged && !s.snap.Dropping(c.id) {
			return stopError{cdc.UnloggedError(c.id.String(), connectors.CauseLostPartition)}
		}
	}
	s.adopted = v.number
	expected := s.snap.Expected()
	s.judgeDrops(changes, v)
	for _, c := range changes {
		if c.now != nil {
			s.snap.Altered(c.id)
			s.followSchema(&c.now.tableState, v)
		}
		s.noteMissed(&c, v)
		s.applyChange(&c, slices.Contains(expected, c.id))
	}
	for _, id := range s.snap.Expected() {
		if slices.Contains(v.expected, id) {
			s.join(id)
		}
	}
	s.lastChanges = v.changes
	s.announceSurvey(changes, v)
	s.known.notePartitions(v)
	s.known.prune(v)
	s.partitions.Store(new(s.known.partitions()))
	if s.inTxn {
		return nil
	}
	return s.Flush(ctx, true)
}

// applyChange acts on the change of one table. expected means that the connector has published the table itself.
func (s *stream) applyChange(c *tableChange, expected bool) {
	next := c.next()
	defer s.known.put(next)
	if c.kind == tableDropped {
		s.log.Info("a captured table was dropped, renamed or unpublished", "table", c.id)
		delete(s.published, c.id)
		s.snap.Dropped(c.id)
		return
	}
	s.published[c.id] = true
	if sh := s.shapes[next.OID]; sh != nil && sh.past {
		s.outdated[next.OID] = true
	}
	if c.cause == "" || c.kind == tableCreated && !s.set.ReadsNew() {
		return
	}
	s.known.revision++
	next.Owed, next.Revision = "", s.known.revision
	// The copies are empty if the stream has left out all changes, because a snapshot will contain them.
	withheld := c.kind == tableAltered && len(c.old.Key) == 0 && !expected && s.snap.Withholds(c.id)
	empty := withheld || s.snap.Dropping(c.id)
	reloads := s.set.TableEvents && s.set.ReadsNew() && c.now.readable && !expected
	// The reload also removes the rows under converted keys, and no change was missed for those.
	isConversion := reloads && c.kind == tableAltered && !c.hasOtherRows
	if c.leftovers && !empty && !isConversion {
		s.snap.Leftovers(c.id, c.cause)
	}
	switch {
	case reloads: // a reload replaces any earlier rows
		s.snap.Reload(c.id, c.cause)
	case empty:
		s.epochs[c.id]++
	case !s.set.ReadsNew():
		s.snap.Unread(c.id, c.cause+", and "+keyNewTables+" or "+keySnapshotMode+" forbids a snapshot")
	case !c.now.readable && !expected:
		next.Owed = c.cause // the checks report the missing privilege
	case c.kind == tableCreated && (expected || !c.delivered || len(next.Key) > 0):
		s.join(c.id)
	case c.old != nil && len(c.old.Key) == 0 && len(next.Key) > 0 && !expected:
		s.snap.Unread(c.id, c.cause+", and had no key, so a second snapshot would double its rows")
	default:
		s.log.Info("the log lacks changes of a table; the connector reads it again", "table", c.id, "cause", c.cause)
		s.epochs[c.id]++
		s.snap.Reread(c.id, c.cause)
	}
}
