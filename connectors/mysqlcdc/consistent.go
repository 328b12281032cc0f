package mysqlcdc

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/internal/network/backoff"
)

// information_schema has no snapshot, so columns and keys can be from both sides of an ALTER TABLE.
// MariaDB also leaves a table out of an answer while the statement replaces its files, which is
// before the statement is in the binlog. SHOW CREATE TABLE waits for that moment to pass, so it is
// the judge. A metadata lock would be simpler, but it queues behind a waiting ALTER TABLE, and
// needs SELECT.

const (
	// catalogTries bounds the reads of a table that statements keep changing. A migration can have
	// hundreds of statements in a row.
	catalogTries = 1000
	// incompleteTries bounds the consecutive reads that lack a part of an unchanged table.
	incompleteTries = 10
)

// catalog reads a table's columns and keys as they were at one moment. It returns nil if there is
// no such table.
func (c *conn) catalog(ctx context.Context, id tableID) (*catalogTable, error) {
	before, err := c.showCreate(ctx, id)
	if err != nil {
		return nil, err
	}
	incomplete := 0
	for range catalogTries {
		all, _, err := c.queryCatalogs(ctx, "table_schema="+quoteText(id.db)+" AND table_name="+quoteText(id.name),
			func(tableID) bool { return true })
		if err != nil {
			return nil, err
		}
		after, err := c.showCreate(ctx, id)
		if err != nil {
			return nil, err
		}
		var t *catalogTable
		for _, t = range all { // one at most; its name may be written in another case
			t.declared = after
		}
		switch {
		case !isSameDeclaration(before, after):
			before, incomplete = after, 0
		case t.fits(after):
			return t, nil
		case incomplete == incompleteTries: // the user's privileges hide a part of it
			return t, nil
		default:
			incomplete++
		}
	}
	return nil, connectors.Retriable(fmt.Errorf("cannot describe table %s: statements keep altering it", id))
}

// catalogsOf is catalog for many tables of one database, which share their queries. It leaves out
// the tables that it has not found, or not read consistently.
func (c *conn) catalogsOf(ctx context.Context, db string, names []string) (map[tableID]*catalogTable, error) {
	before, quoted := map[tableID]string{}, make([]string, len(names))
	ids := make([]tableID, len(names))
	for i, name := range names {
		ids[i], quoted[i] = tableID{db, name}, quoteText(name)
	}
	defer c.showCreateAhead(ctx, ids)()
	for _, id := range ids {
		declared, err := c.showCreate(ctx, id)
		if err != nil {
			return nil, err
		}
		before[id] = declared
	}
	where := "table_schema=" + quoteText(db) + " AND table_name IN (" + strings.Join(quoted, ",") + ")"
	tables, _, err := c.queryCatalogs(ctx, where, func(id tableID) bool { return before[id] != "" })
	if err != nil {
		return nil, err
	}
	defer c.showCreateAhead(ctx, slices.Collect(maps.Keys(tables)))()
	for id, t := range tables {
		t.declared, err = c.showCreate(ctx, id)
		if err != nil {
			return nil, err
		}
		if !isSameDeclaration(before[id], t.declared) || !t.fits(t.declared) {
			delete(tables, id)
		}
	}
	return tables, nil
}

// allCatalogs reads all tables that keep wants. To save a statement for each table, it checks only
// those that an answer may have left out. The caller finds finished statements in the binlog.
func (c *conn) allCatalogs(ctx context.Context, keep func(tableID) bool) (map[tableID]*catalogTable, error) {
	tables, doubted, err := c.queryCatalogs(ctx, "table_schema NOT IN ("+systemDatabases+")", keep)
	if err != nil {
		return nil, err
	}
	for id, t := range tables {
		if t.hasUniqueIndex {
			continue
		}
		declared, err := c.showCreate(ctx, id)
		if err != nil {
			return nil, err
		}
		if !t.fits(declared) {
			doubted = append(doubted, id)
		}
	}
	for _, id := range doubted {
		tables[id], err = c.catalog(ctx, id)
		if err != nil {
			return nil, err
		}
		if tables[id] == nil {
			delete(tables, id)
		}
	}
	return tables, nil
}

// relistPauses precede further lists of MariaDB's tables. No statement waits for a table whose name
// is unknown, so only time helps. The watcher finds a table that all lists have missed.
var relistPauses = []time.Duration{10 * time.Millisecond, 20 * time.Millisecond, 40 * time.Millisecond}

// completeList adds the tables that MariaDB has left out of a list. A wrong Keyless needs no
// correction, because a reader goes by its own lookup.
func (c *conn) completeList(ctx context.Context, list map[tableID]snapshot.Listed, isMissed func(tableID) bool) error {
	if !strings.Contains(strings.ToLower(c.c.GetServerVersion()), "mariadb") {
		return nil
	}
	names := map[tableID]bool{}
	for _, pause := range relistPauses {
		if err := backoff.Sleep(ctx, pause); err != nil {
			return err
		}
		// The server opens no table for these columns.
		rows, err := c.query(ctx, "SELECT table_schema, table_name FROM information_schema.tables "+
			"WHERE table_schema NOT IN ("+systemDatabases+")")
		if err != nil {
			return err
		}
		for _, r := range rows {
			names[tableID{r[0], r[1]}] = true
		}
	}
	for id := range names {
		if !isMissed(id) {
			continue
		}
		t, err := c.catalog(ctx, id)
		if err != nil {
			return err
		}
		if t != nil && !t.sequence && !t.versioned {
			list[id] = snapshot.Listed{Keyless: len(t.key) == 0}
		}
	}
	return nil
}

// fits reports whether no answer has left out a table or its keys. declared is the output of SHOW
// CREATE TABLE, or empty. t may be nil.
func (t *catalogTable) fits(declared string) bool {
	if !strings.HasPrefix(declared, "CREATE TABLE") { // missing, hidden, or a view
		return true
	}
	if t == nil {
		return false
	}
	isUnique := func(i connectors.Index) bool { return i.Primary || i.Unique }
	return t.hasUniqueIndex || !slices.ContainsFunc(parseDefinition(declared, "").Indexes, isUnique)
}

// nextID matches the only part of a declaration that inserts change.
var nextID = regexp.MustCompile(` AUTO_INCREMENT=\d+`)

func isSameDeclaration(a, b string) bool {
	return a == b || nextID.ReplaceAllString(a, "") == nextID.ReplaceAllString(b, "")
}
