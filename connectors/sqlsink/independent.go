package sqlsink

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

// Slices (parallel.go) don't see each other's rows. So they are only for tables in which a change affects only its own
// row.

// needsOrder returns why the batch must be written by one transaction; empty: it need not.
func (t *task) needsOrder(ctx context.Context) (string, error) {
	for _, name := range t.order {
		p := t.pending[name]
		if p.emptied {
			return "table " + name + " was truncated", nil
		}
		if time.Since(p.t.tiesSeen) > lookAge {
			ties, err := t.db.ties(ctx, name)
			if err != nil && t.db.judge(err) == passing {
				return "", t.failure("read constraints of "+name, err)
			}
			if err != nil {
				ties = "cannot read its constraints: " + err.Error()
			}
			p.t.ties, p.t.tiesSeen = ties, time.Now()
		}
		if p.t.ties != "" {
			return "table " + name + ": " + p.t.ties, nil
		}
	}
	return "", t.look(ctx) // LOAD DATA needs the foreign keys: read them once, not in each slice
}

// ties implements database. A partitioned table has those of its partitions too.
func (p *pgDatabase) ties(ctx context.Context, table string) (why string, err error) {
	if err := p.ensure(ctx); err != nil {
		return "", err
	}
	defer p.rest()
	err = p.conn.QueryRow(ctx, `SELECT coalesce(max(CASE
		WHEN relkind NOT IN ('r', 'p') OR relkind = 'r' AND relhassubclass OR relhasrules OR row_security_active(c.oid)
			THEN 'the table is not a plain table'
		WHEN EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal) THEN 'the table has triggers'
		WHEN EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'f') THEN 'the table has a foreign key'
		WHEN (SELECT count(*) > 1 FROM pg_index WHERE indrelid = c.oid AND (indisunique OR indisexclusion))
			THEN 'the table has a second unique index'
		END), '') FROM pg_class c
		WHERE c.oid = ANY (ARRAY(SELECT relid::oid FROM pg_partition_tree(to_regclass($1))) || to_regclass($1)::oid)`,
		pgDialect{}.quote(table)).Scan(&why)
	return why, err
}

// beginSlice implements database.
func (p *pgDatabase) beginSlice(ctx context.Context) (transaction, error) { return p.begin(ctx) }

// ties implements database.
func (m *mysqlDatabase) ties(ctx context.Context, table string) (string, error) {
	tx, err := m.db.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	look := &mysqlTransaction{db: m, tx: tx}
	defer look.rollback()
	var keys []string
	if err = look.plain(ctx, table, true); err == nil {
		keys, err = look.texts(ctx, "SELECT constraint_name FROM information_schema.table_constraints "+
			"WHERE constraint_type='FOREIGN KEY' AND table_schema=DATABASE() AND table_name=?", table)
	}
	if why, ok := errors.AsType[unloaded](err); ok {
		return string(why), nil
	}
	if len(keys) > 0 {
		return "the table has a foreign key", nil
	}
	return "", err
}

// beginSlice implements database. With REPEATABLE READ, slices would lock the gaps that the others insert into.
func (m *mysqlDatabase) beginSlice(ctx context.Context) (transaction, error) {
	tx, err := m.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return nil, err
	}
	return &mysqlTransaction{db: m, tx: tx}, nil
}
