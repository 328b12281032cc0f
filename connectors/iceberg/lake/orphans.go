package lake

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"
)

// written matches the files that writers of Iceberg create, relative to the table's folder. Their
// names contain a UUID, so a name alone identifies a file, however its path is spelled.
var written = regexp.MustCompile(
	`^(data/(.*/)?|metadata/)[^/]*[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}[^/]*\.(parquet|puffin|avro|metadata\.json)$`,
)

// sweep removes orphans in the background, three times in Options.OrphanAge.
func (t *maintainer) sweep() {
	age := t.opts.OrphanAge
	if age == 0 || time.Since(t.swept) < age/3 || !t.sweeping.CompareAndSwap(false, true) {
		return
	}
	t.swept = time.Now()
	tbl := t.tbl
	t.cleaning.Go(func() { // Close waits for it
		defer t.sweeping.Store(false)
		n, err := t.removeOrphans(t.life, tbl, time.Now().Add(-age))
		if n > 0 {
			t.opts.Logger.Info("removed orphan files", "table", t.name, "files", n)
		}
		if !onlyMissing(err) && t.life.Err() == nil {
			t.opts.Logger.Warn("cannot remove orphan files; the sink tries again later", "table", t.name, "err", err)
		}
	})
}

// checkAge refuses to commit files that another task may soon remove as orphans, as after a long
// outage of the catalog. It uses the wall clock, which also counts while a machine sleeps.
func (t *Table) checkAge() error {
	if age := t.opts.OrphanAge; age > 0 && len(t.news) > 0 && time.Since(t.firstWrite.Round(0)) > age/2 {
		return fmt.Errorf("the new files of table %s are too old to be committed: %w", t.name, ErrLost)
	}
	return nil
}

// removeOrphans deletes the files that were written before cutoff and that no snapshot of any branch
// uses. It deletes nothing unless it could read all manifests. The library's DeleteOrphanFiles would
// also delete other tables and other people's files in the folder.
func (t *maintainer) removeOrphans(ctx context.Context, known *table.Table, cutoff time.Time) (removed int, err error) {
	if !known.Properties().GetBool(table.GCEnabledKey, true) {
		return 0, nil
	}
	store, err := known.FS(ctx)
	if err != nil {
		return 0, err
	}
	old, metadata, err := listFolder(ctx, store, known.Location(), cutoff)
	if err != nil || len(old) == 0 {
		return 0, err
	}
	tbl, err := t.cat.LoadTable(ctx, t.ident) // after the listing: it has all commits up to then
	if err != nil {
		return 0, err
	}
	if tbl.Metadata().TableUUID() != known.Metadata().TableUUID() || !tbl.Properties().GetBool(table.GCEnabledKey, true) {
		return 0, nil
	}
	if err := visitUsed(ctx, store, tbl, func(file string) {
		delete(old, path.Base(file))
		delete(metadata, path.Base(file))
	}); err != nil || len(old) == 0 {
		return 0, err
	}
	for name, file := range metadata {
		foreign, err := checkOwner(ctx, store, tbl, file)
		if err != nil {
			return 0, err
		}
		if foreign {
			delete(old, name)
		}
	}
	for _, file := range old {
		if ctx.Err() != nil {
			return removed, ctx.Err()
		}
		if err := store.Remove(file); !onlyMissing(err) {
			return removed, err
		}
		removed++
	}
	return removed, nil
}

// listFolder returns the paths of the written files before cutoff, and of all metadata files, by name.
func listFolder(
	ctx context.Context, store io.IO, folder string, cutoff time.Time,
) (old, metadata map[string]string, err error) {
	lister, ok := store.(io.ListableIO)
	if !ok {
		return nil, nil, errors.New("the store cannot list files")
	}
	old, metadata = map[string]string{}, map[string]string{}
	root := "" // the folder as the store spells it
	err = lister.WalkDir(strings.TrimRight(folder, "/"), func(file string, entry fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		if root == "" {
			root = strings.TrimRight(file, "/") + "/"
		}
		within, ok := strings.CutPrefix(file, root)
		if !ok || entry.IsDir() {
			return nil
		}
		name := path.Base(file)
		if strings.Contains(name, ".metadata.json") && name[0] != '.' { // Hadoop's checksum files begin with a dot
			if path.Dir(within) != "metadata" {
				return fmt.Errorf("the table's folder contains another table: %s", file)
			}
			metadata[name] = file
		}
		if !written.MatchString(within) {
			return nil
		}
		info, err := entry.Info()
		if err == nil && !info.ModTime().IsZero() && info.ModTime().Before(cutoff) {
			old[name] = file
		}
		if onlyMissing(err) {
			return nil
		}
		return err
	})
	return old, metadata, err
}

// visitUsed calls visit for each file that the table's metadata refers to.
func visitUsed(ctx context.Context, store io.IO, tbl *table.Table, visit func(file string)) error {
	meta := tbl.Metadata()
	visit(tbl.MetadataLocation())
	for e := range meta.PreviousFiles() {
		visit(e.MetadataFile)
	}
	for s := range meta.Statistics() {
		visit(s.StatisticsPath)
	}
	for s := range meta.PartitionStatistics() {
		visit(s.StatisticsPath)
	}
	seen := map[string]bool{}
	for _, s := range meta.Snapshots() {
		visit(s.ManifestList)
		manifests, err := s.Manifests(store)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		for _, m := range manifests {
			if seen[m.FilePath()] {
				continue
			}
			seen[m.FilePath()] = true
			visit(m.FilePath())
			for entry, err := range m.Entries(store, false) { // readers of changes need deleted files, too
				if err != nil {
					return err
				}
				visit(entry.DataFile().FilePath())
			}
		}
	}
	return nil
}

// checkOwner reports whether a metadata file belongs to another table, and returns an error if that
// table has snapshots. A renamed table keeps its folder, and a new table of the old name gets the same.
func checkOwner(ctx context.Context, store io.IO, tbl *table.Table, file string) (foreign bool, err error) {
	other, err := table.NewFromLocation(ctx, nil, file, func(context.Context) (io.IO, error) { return store, nil }, nil)
	if _, cutOff := errors.AsType[*json.SyntaxError](err); cutOff || errors.Is(err, fs.ErrNotExist) {
		return false, nil // a killed task has left it, or a commit has just deleted it
	}
	if err != nil {
		return false, fmt.Errorf("cannot read %s: %w", file, err)
	}
	// The loser of a race to create the table leaves a file without snapshots.
	foreign = other.Metadata().TableUUID() != tbl.Metadata().TableUUID()
	if foreign && len(other.Metadata().Snapshots()) > 0 {
		return true, fmt.Errorf("the table's folder contains another table: %s", file)
	}
	return foreign, nil
}
