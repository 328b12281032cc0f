package lake

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/iceberg/icetest"
)

const orphanAge = 72 * time.Hour

// age makes all files in a folder older than orphanAge, and returns them.
func age(t *testing.T, folder string) (files []string) {
	t.Helper()
	then := time.Now().Add(-orphanAge - time.Hour)
	must(t, filepath.WalkDir(folder, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		files = append(files, file)
		return os.Chtimes(file, then, then)
	}))
	return files
}

// writeUncommitted writes a row to a data file.
func writeUncommitted(t *testing.T, tbl *Table, id int64) {
	t.Helper()
	must(t, tbl.Upsert(t.Context(), row(id, "x", "late")))
	must(t, tbl.seal(t.Context()))
	must(t, tbl.closeStream(t.Context()))
}

func sweepNow(t *testing.T, tbl *Table, age time.Duration) {
	t.Helper()
	tbl.opts.OrphanAge, tbl.upkeep.swept = age, time.Time{}
	must(t, tbl.Maintain(t.Context(), Maintenance{}))
	tbl.upkeep.cleaning.Wait()
}

// Only the old files of a killed task go. Older snapshots, a commit in progress and other people's files stay.
func TestOrphans(t *testing.T) {
	t.Parallel()
	s := newShopIn(t, icetest.Postgres(t), "region", "3")
	tbl, folder := s.open(t, 1, Positions), s.folder(t)
	for n := range int64(3) {
		must(t, tbl.Upsert(t.Context(), row(1, "a b/ü", "1")))
		must(t, tbl.Upsert(t.Context(), row(n+2, "x", "1")))
		must(t, tbl.Commit(t.Context(), at(n+1)))
	}
	s.compact(t)
	for _, name := range []string{"data/mine.parquet", "notes-" + uuid.New().String() + ".parquet"} {
		must(t, os.WriteFile(filepath.Join(folder, name), nil, 0o644))
	}
	want := age(t, folder)

	killed := s.open(t, 1, Positions)
	must(t, killed.Upsert(t.Context(), row(2, "x", "lost")))
	s.SetFault(func(string) icetest.Fault { killed.upkeep.end(); return icetest.Busy })
	if err := killed.Commit(killed.upkeep.life, at(4)); err == nil {
		t.Fatal("the commit has succeeded")
	}
	s.SetFault(nil)
	must(t, os.WriteFile(filepath.Join(folder, "metadata", "00009-"+uuid.New().String()+".metadata.json"), nil, 0o644))
	all := age(t, folder)
	if len(all) < len(want)+6 { // data, vector, manifest, manifest list, two metadata files
		t.Fatalf("the killed task has left %d files", len(all)-len(want))
	}
	sweepNow(t, tbl, 0)
	if got := age(t, folder); !slices.Equal(got, all) {
		t.Errorf("turned off: %d of %d files are left", len(got), len(all))
	}

	running := s.open(t, 1, Positions)
	writeUncommitted(t, running, 9)
	want = append(want, strings.TrimPrefix(running.news[0].path(), "file://"))
	sweepNow(t, tbl, orphanAge)
	got := age(t, folder)
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("the folder has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	must(t, running.Commit(t.Context(), at(5)))
	s.check(t, map[int64]string{1: "a b/ü 1", 2: "x 1", 3: "x 1", 4: "x 1", 9: "x late"})
}

// In these cases the sink cannot know that a file is unused, and deletes none.
func TestOrphansInDoubt(t *testing.T) {
	for name, arrange := range map[string]func(*testing.T, *shop){
		"renamed table in the same folder": func(t *testing.T, s *shop) {
			_, err := s.cat.RenameTable(t.Context(), orders, table.Identifier{"shop", "old"})
			must(t, err)
			tbl := newShopIn(t, s.Catalog, "", "3").open(t, 1, Positions)
			must(t, tbl.Upsert(t.Context(), row(1, "x", "")))
			must(t, tbl.Commit(t.Context(), at(1)))
		},
		"table within the folder": func(t *testing.T, s *shop) {
			inner := filepath.Join(s.folder(t), "data", "metadata")
			must(t, os.MkdirAll(inner, 0o755))
			must(t, os.WriteFile(filepath.Join(inner, "v1.metadata.json"), nil, 0o644))
		},
		"missing manifest list": func(t *testing.T, s *shop) {
			must(t, os.Remove(strings.TrimPrefix(s.load(t).CurrentSnapshot().ManifestList, "file://")))
		},
		"gc.enabled=false": func(t *testing.T, s *shop) {
			off := table.NewSetPropertiesUpdate(map[string]string{table.GCEnabledKey: "false"})
			_, _, err := s.cat.CommitTable(t.Context(), orders, nil, []table.Update{off})
			must(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShopIn(t, icetest.Postgres(t), "", "3")
			tbl := s.open(t, 1, Positions)
			must(t, tbl.Upsert(t.Context(), row(1, "x", "")))
			must(t, tbl.Commit(t.Context(), at(1)))
			writeUncommitted(t, tbl, 2)
			arrange(t, s)
			want := age(t, s.folder(t))
			_, err := tbl.upkeep.removeOrphans(t.Context(), s.load(t), time.Now().Add(-orphanAge))
			if got := age(t, s.folder(t)); !slices.Equal(got, want) {
				t.Errorf("%d of %d files are left: %v", len(got), len(want), err)
			}
		})
	}
}

// After a long outage, a task does not commit files that another one may remove as orphans.
func TestOldFilesAreNotCommitted(t *testing.T) {
	t.Parallel()
	s := newShop(t, "", "3")
	tbl := s.open(t, 1, Positions)
	tbl.opts.OrphanAge = orphanAge
	writeUncommitted(t, tbl, 1)
	tbl.firstWrite = tbl.firstWrite.Add(-orphanAge)
	if err := tbl.Commit(t.Context(), at(1)); !errors.Is(err, ErrLost) {
		t.Errorf("Commit returns %v", err)
	}
	s.check(t, nil)
}
