package follow

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// A source numbers the rows of a table without a key, and each reload numbers them again from 1. So
// the reload overwrites unrelated rows, and stale rows may repeat reloaded ones. The guard therefore
// copies such a table first, and judges the reload by its number of rows.

func (e guardian) isNumbered() bool {
	return slices.Contains(e.s.Layout.Key, contract.RowColumn) && !e.isIrreplaceable()
}

// backUpNumbered copies the protected rows of a numbered table before its reload. Each reload has its
// own backup, because the table may have got further rows since the last one.
func (e guardian) backUpNumbered(ctx context.Context, rows int64) error {
	s := e.s
	if !e.isNumbered() || s.Guard.Pending != "" {
		return nil
	}
	backup := e.asideName(s.Target, s)
	if err := e.copyRows(ctx, s.Target, backup, e.shard()); err != nil {
		return err
	}
	s.Guard.Pending, s.Guard.PendingRows = backup, rows
	return nil
}

// spareNumbered is spareStale for a numbered table. The rows stay in place only if the reload
// has found none. Otherwise a backup keeps them.
func (e guardian) spareNumbered(ctx context.Context, stale int64) (spared bool, err error) {
	all, err := e.countRows(ctx)
	if err != nil {
		return false, err
	}
	g, found := &e.s.Guard, all-stale
	if g.Pending == "" && g.Backup == "" { // the limit has come during the reload, so Had includes reloaded rows
		g.Had = max(stale, found)
		if err := e.backUpNumbered(ctx, g.Had); err != nil {
			return false, err
		}
	}
	removal, _ := e.removal()
	displaced := g.PendingRows - found
	displacesMany := found > 0 && guard.DeletesMuch(displaced, g.PendingRows)
	isFirstLoss := g.Backup == "" && (found == 0 || g.Kept || g.spares(g.Had-found, removal))
	if err := e.endBackup(ctx, isFirstLoss || displacesMany); err != nil {
		return false, err
	}
	switch missing := g.Had - found; {
	case found == 0:
		g.Spared = g.Had
		return true, nil
	case displacesMany: // no earlier answer was about these rows, and only the question names their backup
		g.Had, g.Spared, g.Kept = found+displaced, displaced, false
	case !g.Kept && g.spares(missing, removal):
		g.Spared = missing
	default:
		*g = Guard{}
	}
	return false, nil
}

// endBackup keeps or drops the backup of the reload that has ended.
func (e guardian) endBackup(ctx context.Context, keep bool) error {
	g := &e.s.Guard
	name := g.Pending
	if name == "" {
		return nil
	}
	backup, err := e.f.target.Inspect(ctx, name)
	if err == nil && backup.Exists && !keep {
		err = e.change(ctx, "drop table "+name, func() error { return e.f.target.DropTable(ctx, name) })
	}
	if err != nil {
		return err
	}
	if keep {
		g.Backup = name
	}
	g.Pending, g.PendingRows = "", 0
	return nil
}
