package postgrescdc

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
)

// PostgreSQL rejects UPDATE and DELETE on a published table that has lost its replica identity. An event trigger, the
// guard, unpublishes the table within the migration's transaction. Only a superuser can create it. Without the guard,
// the task unpublishes the table soon after the commit. In both cases, the next survey reloads the table.

const (
	// guardMark is the comment of the publications that the guard may change. They share one guard in a database.
	guardMark = "'guarded by millrace'"
	// guardedSQL is the condition that the guard is active.
	guardedSQL = "EXISTS (SELECT FROM pg_event_trigger WHERE evtname='millrace_guard' AND evtenabled IN ('O','A'))"
	markedSQL  = "obj_description(p.oid, 'pg_publication') = " + guardMark
	// keyLossEvery is the shortest pause between two searches for lost keys.
	keyLossEvery = 250 * time.Millisecond
)

// unpublishSQL returns a query for a statement that unpublishes one table without replica identity. publications is a
// condition on pg_publication p. The query takes no locks on tables, unlike pg_partition_tree.
func unpublishSQL(publications string) string {
	return `WITH RECURSIVE tree AS (
        SELECT pubname, prrelid, prrelid AS part FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid
        WHERE ` + publications + `
        UNION ALL SELECT pubname, prrelid, c.oid FROM tree JOIN pg_inherits ON inhparent = part
        JOIN pg_class c ON c.oid = inhrelid AND relispartition)
      SELECT format('ALTER PUBLICATION %I DROP TABLE ONLY %s', pubname, prrelid::regclass)
      FROM tree JOIN pg_class c ON c.oid = part WHERE relkind = 'r' AND relreplident <> 'f' AND NOT EXISTS (
        SELECT FROM pg_index WHERE indrelid = part AND indimmediate
        AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END) LIMIT 1`
}

// createGuardSQL is also printed in the guide. It fails if the schema exists, which could belong to another user.
var createGuardSQL = `CREATE SCHEMA millrace_guard;
CREATE FUNCTION millrace_guard.unpublish() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE command text;
BEGIN
  IF (SELECT bool_and(schema_name = 'pg_temp') FROM pg_event_trigger_ddl_commands()) THEN RETURN; END IF;
  LOOP
    command := (` + unpublishSQL(markedSQL) + `);
    EXIT WHEN command IS NULL;
    EXECUTE command;
  END LOOP;
EXCEPTION WHEN OTHERS THEN RAISE WARNING 'millrace_guard: %', SQLERRM;
END $$;
CREATE EVENT TRIGGER millrace_guard ON ddl_command_end EXECUTE PROCEDURE millrace_guard.unpublish();
ALTER EVENT TRIGGER millrace_guard ENABLE ALWAYS;`

// unpublishes reports whether the connector may remove tables from its publication, which is nil before its creation.
func (s *settings) unpublishes(pub *publication) bool {
	return s.polls() && s.autocreate == "filtered" && !s.shared && (pub == nil || pub.owned && !pub.all && !pub.schemas)
}

func (c *conn) isSuperuser() bool { return c.c.ParameterStatus("is_superuser") == "on" }

// setGuard marks the publication for the guard, and creates the guard if the user can.
func (c *conn) setGuard(ctx context.Context) error {
	if err := c.exec(ctx, "COMMENT ON PUBLICATION "+quoteName(c.set.publication)+" IS "+guardMark); err != nil {
		return err
	}
	row, err := c.one(ctx, "SELECT "+guardedSQL)
	if err != nil || row[0] == "t" || !c.set.guard || !c.isSuperuser() {
		return err
	}
	err = c.exec(ctx, createGuardSQL)
	if err != nil {
		if row, errAgain := c.one(ctx, "SELECT "+guardedSQL); errAgain == nil && row[0] == "t" {
			return nil // another source has created it at the same time
		}
	}
	return err
}

// dropGuard removes the guard if no publication needs it, and the connector could have created it.
func (c *conn) dropGuard(ctx context.Context) error {
	row, err := c.one(ctx, "SELECT count(*) FROM pg_publication p WHERE "+markedSQL)
	if err != nil || row[0] != "0" || !c.set.guard || !c.isSuperuser() {
		return err
	}
	return c.exec(ctx, "DROP FUNCTION IF EXISTS millrace_guard.unpublish() CASCADE; DROP SCHEMA IF EXISTS millrace_guard")
}

// keyLossNotes tells a plan's reader what happens when a migration drops a key.
func (c *conn) keyLossNotes(ctx context.Context, pub *publication) ([]connectors.Finding, error) {
	const (
		risk = "If a migration drops a table's primary key, PostgreSQL rejects the table's updates and deletes "
		fix  = "before such a migration, run ALTER TABLE name REPLICA IDENTITY FULL"
	)
	row, err := c.one(ctx, "SELECT "+guardedSQL+", to_regnamespace('millrace_guard') IS NULL")
	switch {
	case err != nil:
		return nil, err
	case !c.set.unpublishes(pub):
		return []connectors.Finding{{Code: connectors.CodeNoKey, Message: risk + "until it has a key again", Fix: fix}}, nil
	case row[0] == "t":
		return nil, nil
	case c.set.guard && c.isSuperuser() && row[1] == "t":
		return []connectors.Finding{{
			Code: connectors.CodeNoKey,
			Message: fmt.Sprintf("The source creates the event trigger millrace_guard, "+
				"so that a table stays writable if it loses its key. %s=false prevents that", keyGuard),
		}}, nil
	}
	return []connectors.Finding{{
		Code: connectors.CodeNoKey, Routine: true,
		Message: risk + "in that transaction, and until the running source has noticed it. " +
			"For that, the source polls the catalog up to four times a second",
		Fix: fix + "; or have a superuser create the event trigger in docs/guides/whole-databases.md once",
	}}, nil
}

// watchKeys unpublishes tables without replica identity until ctx ends. Unlike a survey, it never waits for the stream,
// so it also works while the connector is paused or Kafka is down.
func (s *stream) watchKeys(ctx context.Context) error {
	own := s.set.keptConn() // a survey must not delay the search
	defer own.Close()
	var reasons keyLossReasons
	// The fastest run gives the query's cost, without the waits of a busy machine.
	for fastest := watchTablesEvery / watchShare; ; {
		probed, keepAlives := s.probes.recent(), s.probes.keepAlives.Load()
		guarded, answered := probed != nil && probed.guarded, keepAlives != reasons.keepAlives
		var err error
		if reasons.take(probed, lsn(s.probes.position.Load()), keepAlives) {
			err = own.Use(ctx, func(c *conn) error {
				began := time.Now()
				defer func() { fastest = min(fastest, time.Since(began)) }()
				return s.unpublishKeyless(ctx, c)
			})
		} else if guarded {
			own.Release()
		}
		pause := max(keyLossEvery, watchShare*fastest)
		switch {
		case err != nil: // surveys report a table that stays published
			s.log.Debug("cannot check the published tables for lost keys", "err", err)
			reasons, pause = keyLossReasons{}, probeEvery
		case guarded:
			pause = probeEvery
		case answered:
			s.probes.receiver.Load().tell(true)
		}
		if err := backoff.Sleep(ctx, backoff.Align(pause)); err != nil {
			return err
		}
	}
}

// keyLossReasons decides whether a table can have lost its key since the last search.
type keyLossReasons struct {
	catalog    string
	position   lsn
	keepAlives uint64
	// owed counts the searches to come. A commit is in the log a moment before it is visible.
	owed int
}

// take reports whether a search is due. probed may be nil. Without the event trigger, it skips a
// search only if the stream is at the end of the log, and a new keep-alive has the same position.
func (k *keyLossReasons) take(probed *reading, position lsn, keepAlives uint64) bool {
	const searchesAfterMove = 3
	answered := keepAlives != k.keepAlives
	if position != k.position {
		k.owed = searchesAfterMove
	}
	moved := k.owed > 0
	k.position, k.keepAlives, k.owed = position, keepAlives, max(0, k.owed-1)
	switch {
	case probed == nil:
		return true
	case probed.catalog != k.catalog: // also with the guard, whose errors are only warnings
		k.catalog = probed.catalog
		return true
	case probed.guarded:
		return false
	}
	isCurrent := answered && !probed.delayed && position >= probed.end
	return moved || !isCurrent
}

// unpublishKeyless removes all tables without replica identity from the publication.
func (s *stream) unpublishKeyless(ctx context.Context, c *conn) error {
	for {
		row, err := c.one(ctx, unpublishSQL("pubname = "+quoteText(s.set.publication)))
		if err != nil || row == nil {
			return err
		}
		err = c.exec(ctx, row[0])
		if signal(s.wake); err != nil {
			return err
		}
	}
}
