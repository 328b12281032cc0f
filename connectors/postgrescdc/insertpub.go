package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// Targets of events need the inserts of tables that the publication cannot have. A second
// publication sends only inserts and truncations, so PostgreSQL demands no replica identity for its
// tables. It also has the published tables, so that no insert is lost while one of them loses its
// key.

var eventTablesKey = configdef.Key{
	Name: connectors.EventTablesKey, Type: configdef.List, Default: "", Check: cdc.CheckRegexes,
	Group: cdc.GroupEvents, Importance: configdef.Low, Rows: configdef.RowsStay,
	Doc: "Pipelines set this key, to regular expressions on schema.table for the tables that reach a target of " +
		"events. The connector then also publishes the inserts of tables without a replica identity, and sends " +
		"the first rows of a new table as inserts.",
}

var joinedTablesKey = configdef.Key{
	Name: connectors.EventTablesKey + ".joined", Type: configdef.List, Default: "", Check: cdc.CheckRegexes,
	Group: cdc.GroupEvents, Importance: configdef.Low, Rows: configdef.RowsStay,
	Doc: "Pipelines set this key, to those of " + connectors.EventTablesKey + " whose rows a join replaces.",
}

// feedsEvents reports whether a target of events gets the changes of a table.
func (s *settings) feedsEvents(id tableID) bool {
	return s.polls() && s.Shape.Stream && cdc.Matches(s.eventTables, id.String()) && s.filter.table(id)
}

// insertPublication returns the name of the second publication. No slot's name has a hyphen, so it
// is not that of another connector's first publication.
func (s *settings) insertPublication() string {
	const suffix, nameMax = "-inserts", 63
	if len(s.publication)+len(suffix) <= nameMax {
		return s.publication + suffix
	}
	return fmt.Sprintf("%.46s_%08x%s", s.publication, crc32.ChecksumIEEE([]byte(s.publication)), suffix)
}

// publishesInserts reports whether the connector keeps the second publication. It adds none to a
// user's own publication, which may hide rows or columns.
func (s *settings) publishesInserts(pub *publication) bool {
	return len(s.eventTables) > 0 && s.followsTables() && s.unpublishes(pub) && !s.copySlot
}

// canPublishInserts reports whether the second publication can have a table.
func (s *settings) canPublishInserts(info *serverInfo, t *found) bool {
	return s.publishesInserts(info.pub) && t.owned && !t.unlogged
}

// publishInserts gives the second publication its tables, and returns its OID, or 0 if there is
// none.
func (s *settings) publishInserts(ctx context.Context, c *conn, info *serverInfo) (oid uint32, err error) {
	if !s.publishesInserts(info.pub) {
		return 0, nil
	}
	name := s.insertPublication()
	pub, err := c.publication(ctx, name, info.version)
	if err == nil && pub == nil && info.mayCreate {
		if err = s.publish(ctx, c, s.createInsertsSQL(info)); err == nil {
			pub, err = c.publication(ctx, name, info.version)
		}
	}
	if err != nil || pub == nil || !pub.owned {
		return 0, err
	}
	rows, err := c.query(ctx, fmt.Sprintf(
		"SELECT prrelid, prrelid::regclass FROM pg_publication_rel WHERE prpubid=%d", pub.oid))
	if err != nil {
		return 0, err
	}
	extra := map[uint32]string{}
	for _, r := range rows {
		extra[oidOf(r[0])] = r[1]
	}
	// Each table has its own transaction, as in publishEach.
	var sql strings.Builder
	alter := func(action, table string) {
		fmt.Fprintf(&sql, "BEGIN; ALTER PUBLICATION %s %s TABLE ONLY %s; COMMIT; ", quoteName(name), action, table)
	}
	for _, t := range s.wanted(info) {
		_, has := extra[t.oid]
		_, isPublished := info.have[t.id]
		if !s.feedsEvents(t.id) || !s.canPublishInserts(info, &t) {
			continue
		}
		// A table that awaits the first publication must not show up in the log before its load is
		// due.
		if !has && (isPublished || t.polled) {
			alter("ADD", t.id.quoted())
		}
		delete(extra, t.oid)
	}
	for _, table := range extra {
		alter("DROP", table)
	}
	return pub.oid, s.publish(ctx, c, sql.String())
}

// createInsertsSQL repeats the options of the first publication, with which the server wants the
// second one to agree.
func (s *settings) createInsertsSQL(info *serverInfo) string {
	options := "publish = 'insert'"
	if info.version >= 110000 {
		options = "publish = 'insert, truncate'"
	}
	if s.root(info) {
		options += ", publish_via_partition_root = true"
	}
	if info.pub != nil && info.pub.generated || info.pub == nil && s.needsGenerated(info) {
		options += ", publish_generated_columns = stored"
	}
	return "CREATE PUBLICATION " + quoteName(s.insertPublication()) + " WITH (" + options + ")"
}

// prepareInserts is publishInserts for the start of a task. It drops a publication that no target
// needs any more.
func (s *settings) prepareInserts(ctx context.Context, c *conn, info *serverInfo) (oid uint32, err error) {
	if s.publishesInserts(info.pub) {
		return s.publishInserts(ctx, c, info)
	}
	if s.unpublishes(info.pub) && !s.copySlot {
		err = c.dropInserts(ctx)
	}
	return 0, err
}

// dropInserts drops the second publication, if it exists and the user owns it.
func (c *conn) dropInserts(ctx context.Context) error {
	name := c.set.insertPublication()
	row, err := c.one(ctx,
		"SELECT 1 FROM pg_publication WHERE pg_has_role(pubowner, 'USAGE') AND pubname="+quoteText(name))
	if err != nil || row == nil {
		return err
	}
	return c.exec(ctx, "DROP PUBLICATION IF EXISTS "+quoteName(name))
}

// subscription says from where the stream may read the second publication. The server fails for
// good at a change from before its creation, so all transactions of that time must have ended
// before From.
type subscription struct {
	// OID is that of the publication, or 0.
	OID  uint32 `json:"oid"`
	From lsn    `json:"from"`
}

// errSubscribe ends a connection that lacks the second publication, where the stream first needs
// it.
var errSubscribe = errors.New("the stream must connect again to read the publication of inserts")

// publicationNames returns the publications for a connection that reads from the stream's position.
func (s *stream) publicationNames() string {
	names, inserts := quoteName(s.set.publication), s.known.Inserts
	s.subscribed = 0
	if inserts.OID != 0 && s.at >= inserts.From {
		s.subscribed = inserts.OID
		names += "," + quoteName(s.set.insertPublication())
	}
	return names
}

// checkSubscription returns errSubscribe if the connection may lack inserts from a position on. The
// stream calls it before it moves there, and has all transactions before it.
func (s *stream) checkSubscription(next lsn) error {
	inserts := s.known.Inserts
	if inserts.OID == s.subscribed || next < inserts.From {
		return nil
	}
	// The server sends nothing of a transaction without published changes, so the next connection
	// must not begin any later.
	s.at = max(s.at, inserts.From)
	return errSubscribe
}

// subscribe lets the stream read a survey's second publication from now on.
func (s *stream) subscribe(ctx context.Context, v *survey) error {
	var isNew bool
	if err := s.snap.Do(ctx, func() { isNew = v.inserts != 0 && v.inserts != s.known.Inserts.OID }); !isNew {
		return err
	}
	c, err := s.set.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	if err := settled(ctx, c, func() {}); err != nil {
		return err
	}
	end, err := c.logEnd(ctx)
	if err != nil {
		return err
	}
	return s.snap.Do(ctx, func() {
		s.known.Inserts, s.known.headDirty = subscription{OID: v.inserts, From: end}, true
	})
}
