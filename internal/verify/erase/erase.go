// Package erase deletes rows directly in a target, for the command millrace verify table --repair.
// Nothing saves these rows, so no code for pipelines may import it.
package erase

import (
	"context"

	"github.com/millrace/millrace/internal/verify/contract"
)

// Rows carries out a deletion. A Reader may finish it in the background.
func Rows(ctx context.Context, d contract.Deletion) error {
	if d.Permit == nil {
		d.Permit = func(context.Context) error { return nil }
	}
	if d.Reader != nil {
		return deleteVersions(ctx, d)
	}
	if err := d.Permit(ctx); err != nil {
		return err
	}
	return deleteIfPermitted(ctx, d)
}

// deleteVersions is deleteIfPermitted without transactions. It chooses the versions of the rows
// before it asks for the permit, so a late statement cannot delete a newer one.
func deleteVersions(ctx context.Context, d contract.Deletion) error {
	statements, err := d.Plan(ctx, d.Where)
	if err != nil {
		return err
	}
	if err := d.Permit(ctx); err != nil {
		return err
	}
	for _, statement := range statements {
		if err := d.Reader.Query(ctx, statement, nil); err != nil {
			return err
		}
	}
	return nil
}

// deleteIfPermitted asks for the permit while it holds the locks of the rows. So a process that
// freezes at any point cannot delete a row that was written after the end of its permit.
func deleteIfPermitted(ctx context.Context, d contract.Deletion) error {
	conn, err := d.DB.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	// The server ends the session of a frozen process, whose locks would stop the sink.
	limitIdleTime := "SET LOCAL idle_in_transaction_session_timeout = '8s'"
	if !d.Postgres {
		limitIdleTime = "SET SESSION wait_timeout = 8"
		defer func() { _, _ = conn.ExecContext(ctx, "SET SESSION wait_timeout = DEFAULT") }()
	}
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it does nothing after the commit
	for _, statement := range []string{limitIdleTime, "DELETE FROM " + d.Quoted + " WHERE " + d.Where} {
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	if err := d.Permit(ctx); err != nil {
		return err
	}
	return tx.Commit()
}
