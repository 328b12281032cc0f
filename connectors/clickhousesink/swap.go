package clickhousesink

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/connectors"
)

// RENAME takes a table's materialized views along, although their queries still have the old name.
// They then get no rows from any table. EXCHANGE leaves them with the name, but a second EXCHANGE
// undoes the first, and a statement can arrive twice or late. So after an EXCHANGE, the sink drops
// only a table whose loss is harmless in either case.

const (
	// guardedDrops is a version that has DROP TABLE IF EMPTY, and max_table_size_to_drop in a query.
	guardedDrops = 2312
	// placeholder is the only column of the table with which renameTable exchanges a table.
	placeholder = "millrace_placeholder"
)

var errExchangedTwice = connectors.Retriable(errors.New("the server has run EXCHANGE TABLES twice, which undoes it"))

// cannotExchange reports the error of a server whose file system cannot exchange names.
func cannotExchange(err error) bool { return hasCode(err, 1, 48) }

// scratchName returns a new name for a working copy of a table. It differs for each attempt, so
// that a late EXCHANGE of an earlier attempt cannot put a half-filled table in place.
func scratchName(table string) string {
	return scratchPrefix("next", table) + "_" + strings.ToLower(rand.Text()[:8])
}

func scratchPrefix(role, table string) string {
	return fmt.Sprintf("millrace_%s_%016x", role, xxhash.Sum64String(table))
}

// tableSwapper renames and exchanges tables, and drops their working copies.
type tableSwapper struct {
	cfg     *taskConfig
	db      *session
	catalog *tableCatalog
	notices *noticeBoard
	current *currentViews
	views   *viewWatcher
}

// swap gives a complete new version of a table its name, and drops the old version.
func (ts *tableSwapper) swap(ctx context.Context, table, next string) error {
	old, err := ts.db.uuidOf(ctx, table)
	if err != nil {
		return err
	}
	if old != "" {
		err = ts.db.run(ctx, "EXCHANGE TABLES "+quote(table)+" AND "+next)
	}
	if old == "" || cannotExchange(err) {
		aside := scratchPrefix("old", table)
		err = ts.views.watchViews(ctx, table, aside, func() error {
			return ts.db.run(ctx, fmt.Sprintf("RENAME TABLE %s TO %s, %s TO %[1]s", quote(table), aside, next))
		})
	}
	if err == nil {
		err = ts.dropScratch(ctx, table)
	}
	if err != nil || old == "" {
		return err
	}
	now, err := ts.db.uuidOf(ctx, table)
	if now == old {
		return errExchangedTwice
	}
	return err
}

// dropScratch drops the working copies of an existing table. A finding names those that stay.
func (ts *tableSwapper) dropScratch(ctx context.Context, table string) error {
	rows, err := ts.db.query(ctx, "SELECT name FROM system.tables WHERE database=currentDatabase() AND "+
		"match(name, "+literal("^"+scratchPrefix("(next|old)", table)+"(_[a-z0-9]+)?$")+")")
	for _, r := range rows {
		name := r[0]
		if err := ts.db.dropCopy(ctx, name); connectors.IsRetriable(err) || ctx.Err() != nil {
			return err
		} else if err != nil {
			ts.notices.add(name, "SELECT ''"+fromTables(name), connectors.Finding{
				Code: connectors.CodeLeftover, Table: table,
				Fix:     "remove the cause, and run DROP TABLE " + quote(name) + " in ClickHouse",
				Message: fmt.Sprintf("The sink cannot drop %s, its working copy of table %s: %v", name, table, err),
			})
		}
	}
	return err
}

// renameTable renames a table. Materialized views stay with the old name, so they get the
// rows of the next table that has it.
func (ts *tableSwapper) renameTable(ctx context.Context, from, to string) error {
	defer ts.catalog.forgetTable(from)
	if _, err := ts.catalog.reread(ctx, to); err != nil { // it drops the placeholder of an earlier attempt
		return err
	}
	if err := ts.current.drop(ctx, from); err != nil {
		return err
	}
	views, err := ts.views.viewsOf(ctx, from)
	if err != nil {
		return err
	}
	id, err := ts.db.uuidOf(ctx, from)
	if err != nil {
		return err
	}
	if len(views) > 0 && id != "" && ts.cfg.serverVersion >= guardedDrops {
		err := ts.views.watchViews(ctx, from, "", func() error { return ts.renameByExchange(ctx, from, to) })
		if !cannotExchange(err) {
			return err
		}
		if _, err := ts.catalog.reread(ctx, to); err != nil {
			return err
		}
	}
	return ts.views.watchViews(ctx, from, to, func() error {
		return ts.db.run(ctx, "RENAME TABLE "+quote(from)+" TO "+quote(to))
	})
}

func (ts *tableSwapper) renameByExchange(ctx context.Context, from, to string) error {
	if err := ts.db.run(ctx, "CREATE TABLE "+quote(to)+" ("+placeholder+" UInt8) ENGINE = MergeTree ORDER BY tuple()",
		"EXCHANGE TABLES "+quote(from)+" AND "+quote(to)); err != nil {
		return err
	}
	left, err := ts.catalog.reread(ctx, from)
	if err == nil && len(left.names) > 0 {
		return errExchangedTwice
	}
	return err
}
