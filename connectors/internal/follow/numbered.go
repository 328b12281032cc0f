package follow

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/verify/contract"
)

// A source numbers the rows of a table without a key, and each reload numbers them again from 1. So
// the reload overwrites unrelated rows, and stale rows may repeat reloaded ones. The guard therefore
// copies such a table first, and judges the reload by its number of rows.

func (e guardian) isNumbered() bool {
	return slices.Contains(e.s.Layout.Key, contract.RowColumn) && !e.isIrreplaceable()
}

// backUpNumbered copies the protected rows of a numbered table before its reload.
func (e guardian) backUpNumbered(ctx context.Context) error {
	s := e.s
	if !e.isNumbered() || s.Guard.Backup != "" {
		return nil
	}
	backup := e.asideName(s.Target, s)
	if err := e.copyRows(ctx, s.Target, backup, e.shard()); err != nil {
		return err
	}
	s.Guard.Backup = backup
	return nil
}

// spareNumbered is spareStale for a numbered table. The rows stay in place only if the reload
// has found none. Otherwise the backup keeps them.
func (e guardian) spareNumbered(ctx context.Context, stale int64) (spared bool, err error) {
	all, err := e.countRows(ctx)
	if err != nil {
		return false, err
	}
	if e.s.Guard.Backup == "" { // the limit has come during the reload, so Had includes reloaded rows
		e.s.Guard.Had = max(stale, all-stale)
		if err := e.backUpNumbered(ctx); err != nil {
			return false, err
		}
	}
	g, found := &e.s.Guard, all-stale
	removal, _ := e.removal()
	switch missing := g.Had - found; {
	case found == 0:
		g.Spared = g.Had
		return true, nil
	case g.Kept:
	case g.spares(missing, removal):
		g.Spared = missing
		return false, nil
	case g.Spared == 0:
		if err := e.dropBackup(ctx); err != nil {
			return false, err
		}
	}
	*g = Guard{}
	return false, nil
}

func (e guardian) dropBackup(ctx context.Context) error {
	name := e.s.Guard.Backup
	if backup, err := e.f.target.Inspect(ctx, name); err != nil || !backup.Exists {
		return err
	}
	return e.change(ctx, "drop table "+name, func() error { return e.f.target.DropTable(ctx, name) })
}
