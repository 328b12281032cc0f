package sqlsink

import (
	"cmp"
	"context"
	"database/sql"
	"errors"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The leader changes the schema of copies through its own connections. The functions in this file
// make it respect the records of owners, as the sink does.

func ledgerOf(c contract.Copies) *ledger {
	d, db := dialects["mysql"], c.Target.SQL
	if c.Target.Postgres {
		d = dialects["postgres"]
	}
	schema, _ := d.Split(c.Config[OffsetsTable])
	return &ledger{
		syntax: d, states: d.Join(schema, statesName),
		query: func(ctx context.Context, statement string) ([][]string, error) {
			return queryTexts(ctx, db, statement)
		},
		execute: func(ctx context.Context, statement string) error {
			_, err := db.ExecContext(ctx, statement)
			return err
		},
	}
}

func isMissingTable(err error) bool {
	const undefinedTable, noSuchTable = "42P01", 1146
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code == undefinedTable
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && e.Number == noSuchTable
}

// queryTexts is ledger.query for a pool.
func queryTexts(ctx context.Context, db *sql.DB, statement string) (all [][]string, _ error) {
	rows, err := db.QueryContext(ctx, statement)
	if isMissingTable(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	for err == nil && rows.Next() {
		row, into := make([]string, len(columns)), make([]any, len(columns))
		for i := range row {
			into[i] = &row[i]
		}
		all, err = append(all, row), rows.Scan(into...)
	}
	return all, cmp.Or(err, rows.Err())
}

// ownCopies leaves out the tables of other pipelines. It returns an error if an application has one
// of the tables, unless switching is set and the cut-over was the connector's own.
func ownCopies(ctx context.Context, c contract.Copies, switching bool) (contract.Copies, error) {
	claimant := follow.ClaimantOf(c.Config)
	if claimant.Pipeline == "" {
		return c, nil
	}
	l := ledgerOf(c)
	names := l.namesOf(c.Tables)
	owners, err := l.ReadOwners(ctx, names)
	if err != nil {
		return c, err
	}
	var own []contract.CopiedTable
	for i, name := range names {
		o := owners[name]
		_, allowed := o.CutOver(claimant.ClaimOf(name, o), guard.CuttingOver)
		switch {
		case o.HadCutover() && !switching, !allowed && switching:
			return c, follow.ErrOwned(name, o)
		case allowed:
			own = append(own, c.Tables[i])
		}
	}
	c.Tables = own
	return c, nil
}

// claimDropped replaces the records of dropped tables that the leader is about to create. The sink
// would otherwise take the new tables for those of the former owner.
func claimDropped(ctx context.Context, c contract.Copies) error {
	claimant := follow.ClaimantOf(c.Config)
	if claimant.Pipeline == "" {
		return nil
	}
	l := ledgerOf(c)
	owners, err := l.ReadOwners(ctx, l.namesOf(c.Tables))
	if err != nil {
		return err
	}
	claimed := map[string]guard.Owner{}
	for name, o := range owners {
		claim := claimant.ClaimOf(name, o)
		claim.Replaces = true
		if _, allowed := guard.Decide(o, claim, true); allowed {
			continue
		}
		exists, err := l.HasTable(ctx, name)
		if err != nil {
			return err
		}
		next, allowed := guard.Decide(o, claim, exists)
		if !allowed {
			return follow.ErrOwned(name, o)
		}
		claimed[name] = next
	}
	return l.WriteOwners(ctx, claimed)
}
