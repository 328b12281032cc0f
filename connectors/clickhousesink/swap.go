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
	// placeholder is the only column of the table with which RenameTable exchanges a table.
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

// swap gives a complete new version of a table its name, and drops the old version.
func (t *task) swap(ctx context.Context, table, next string) error {
	old, err := t.db.uuidOf(ctx, table)
	if err != nil {
		return err
	}
	if old != "" {
		err = t.db.run(ctx, "EXCHANGE TABLES "+quote(table)+" AND "+next)
	}
	if old == "" || cannotExchange(err) {
		aside := scratchPrefix("old", table)
		err = t.views.watchViews(ctx, table, aside, func() error {
			return t.db.run(ctx, fmt.Sprintf("RENAME TABLE %s TO %s, %s TO %[1]s", quote(table), aside, next))
		})
	}
	if err == nil {
		err = t.dropScratch(ctx, table)
	}
	if err != nil || old == "" {
		return err
	}
	now, err := t.db.uuidOf(ctx, table)
	if now == old {
		return errExchangedTwice
	}
	return err
}

// dropScratch drops the working copies of an existing table. A finding names those that stay.
func (t *task) dropScratch(ctx context.Context, table string) error {
	rows, err := t.db.query(ctx, "SELECT name FROM system.tables WHERE database=currentDatabase() AND "+
		"match(name, "+literal("^"+scratchPrefix("(next|old)", table)+"(_[a-z0-9]+)?$")+")")
	for _, r := range rows {
		name := r[0]
		if err := t.db.dropCopy(ctx, name); connectors.IsRetriable(err) || ctx.Err() != nil {
			return err
		} else if err != nil {
			t.notices.add(name, "SELECT ''"+fromTables(name), connectors.Finding{
				Code: connectors.CodeLeftover, Table: table,
				Fix:     "remove the cause, and run DROP TABLE " + quote(name) + " in ClickHouse",
				Message: fmt.Sprintf("The sink cannot drop %s, its working copy of table %s: %v", name, table, err),
			})
		}
	}
	return err
}

// RenameTable implements follow.Target. Materialized views stay with the old name, so they get the
// rows of the next table that has it.
func (t *task) RenameTable(ctx context.Context, from, to string) error {
	defer t.catalog.forgetTable(from)
	if _, err := t.catalog.reread(ctx, to); err != nil { // it drops the placeholder of an earlier attempt
		return err
	}
	if err := t.current.drop(ctx, from); err != nil {
		return err
	}
	views, err := t.views.viewsOf(ctx, from)
	if err != nil {
		return err
	}
	id, err := t.db.uuidOf(ctx, from)
	if err != nil {
		return err
	}
	if len(views) > 0 && id != "" && t.cfg.serverVersion >= guardedDrops {
		err := t.views.watchViews(ctx, from, "", func() error { return t.renameByExchange(ctx, from, to) })
		if !cannotExchange(err) {
			return err
		}
		if _, err := t.catalog.reread(ctx, to); err != nil {
			return err
		}
	}
	return t.views.watchViews(ctx, from, to, func() error { return t.db.run(ctx, "RENAME TABLE "+quote(from)+" TO "+quote(to)) })
}

func (t *task) renameByExchange(ctx context.Context, from, to string) error {
	if err := t.db.run(ctx, "CREATE TABLE "+quote(to)+" ("+placeholder+" UInt8) ENGINE = MergeTree ORDER BY tuple()",
		"EXCHANGE TABLES "+quote(from)+" AND "+quote(to)); err != nil {
		return err
	}
	left, err := t.catalog.reread(ctx, from)
	if err == nil && len(left.names) > 0 {
		return errExchangedTwice
	}
	return err
}
