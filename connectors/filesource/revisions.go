package filesource

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/versioned"
)

// FollowFor implements versioned.Follower.
func (s *source) FollowFor(t versioned.Table) { s.table = &t }

// readsOnce reports whether the task needs no checksums.
func (s *source) readsOnce() bool { return s.table != nil && s.table.Once }

// replacedLevel is the level of the log line for a replaced file. A table expects such files.
func (s *source) replacedLevel() slog.Level {
	if s.table != nil {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// compare is the order in which files are read.
func (s *source) compare(a, b found) int {
	if c := a.changed.Compare(b.changed); s.order == "time" && c != 0 {
		return c
	}
	return cmp.Compare(a.name, b.name)
}

// listFiles returns the selected files in their order.
func (s *source) listFiles(ctx context.Context) (all []found, err error) {
	err = s.place.list(ctx, func(f found) error {
		if s.pattern.MatchString(f.name) {
			all = append(all, f)
		}
		return nil
	})
	slices.SortFunc(all, s.compare)
	first := 0
	if s.table != nil && s.table.Newest {
		first = len(all) - 1
	} else if s.table != nil && s.table.From != "" {
		first = slices.IndexFunc(all, func(f found) bool { return f.name == s.table.From })
	}
	return all[max(first, 0):], err
}

// revisions finds the files that have changed before their positions. It belongs to run's goroutine.
type revisions struct{ *source }

// check reports whether a file still has the bytes that were read. It gives a position without a
// checksum that of the present content.
func (r revisions) check(ctx context.Context, f found, k *known) (same bool, err error) {
	c, err := r.place.open(ctx, f)
	if err != nil {
		return false, err
	}
	defer c.Close()
	ctime, old, to := settledCTime(f.ctime, time.Now()), k.version.Sum, f.size
	if r.grows(f.name) {
		to = k.At
	}
	sum, err := checksum{}.extend(c, to, ctx.Err)
	if err != nil || old.Bytes > 0 && sum != old {
		return false, err
	}
	k.version.Sum, k.version.CTime, k.checked = sum, ctime, time.Now()
	return true, nil
}

// extendsLastRow reports whether the last row of a table's CSV file had no line end, and has become
// longer. The new bytes are then a correction, and no further row.
func (r revisions) extendsLastRow(f found, c io.ReaderAt, p *position) bool {
	if kind, _ := r.formatOf(f.name); r.table == nil || kind != formatCSV || !r.grows(f.name) {
		return false
	}
	around := make([]byte, 2)
	if p.Form != nil && p.Form.wide() {
		around = make([]byte, 4)
	}
	_, err := c.ReadAt(around, p.At-int64(len(around)/2))
	return err == nil && p.Time != 0 && !p.Kept && !strings.ContainsAny(string(around), "\r\n")
}

// isUnchanged is the last check before a file is deleted or moved.
func (r revisions) isUnchanged(ctx context.Context, f found, k *known) (bool, error) {
	if !k.done(f) || !k.needsCheck(f, true, time.Now()) {
		return k.done(f), nil
	}
	same, err := r.check(ctx, f, k)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return same, err
}

// isTouched reports whether a finished file has another time, but the same size.
func (k *known) isTouched(f found) bool {
	return f.tag == "" && k.Time != 0 && k.Size == f.size && k.Time != modifiedUS(f)
}

// isRevised reports whether the table has yet to learn that a changed file was read again.
func (k *known) isRevised() bool { return k.version.Revised && k.At > 0 }

// touch reads a touched file again, if a key prevents repeated rows.
func (r revisions) touch(ctx context.Context, f found, k *known) error {
	switch {
	case r.table == nil || !r.table.Keyed:
	case k.Kept:
		k.position = position{version: version{Revised: k.At > 0}}
	case r.cleanup == cleanNone:
		k.Time = modifiedUS(f)
		b := &connectors.Batch{Records: []record.Record{{Value: &versioned.Revision{File: f.name, Touched: true}}}}
		return r.send(ctx, r.withPosition(b, f.name, &k.position))
	}
	return nil
}

// report tells the table that the task has read a changed file again. later has the following files.
func (r revisions) report(ctx context.Context, f found, later []found, files map[string]*known) error {
	k, revision := files[f.name], &versioned.Revision{File: f.name}
	isNewer := func(next found) bool { return files[next.name].begun() && family(next.name) != f.name } // no rotated log
	if at := slices.IndexFunc(later, isNewer); at >= 0 && r.table != nil && r.table.Keyed {
		if !k.done(f) || !r.whole(f) { // the later files must follow its last row
			return nil
		}
		revision.Next = later[at].name
	}
	k.version.Revised = false
	if r.table == nil {
		return nil
	}
	b := &connectors.Batch{Records: []record.Record{{Value: revision}}}
	return r.send(ctx, r.withPosition(b, f.name, &k.position))
}

// follow handles the files of a list that were touched, or read again.
func (r revisions) follow(ctx context.Context, all []found, files map[string]*known, later map[string]bool) error {
	for i, f := range all {
		var err error
		switch k := files[f.name]; {
		case k.reading != nil || later[f.name]:
		case r.readsOnce():
			k.version.Revised = false
		case k.isRevised():
			err = r.report(ctx, f, all[i+1:], files)
		case !k.isTouched(f) || k.Mark == "":
		case !r.whole(f) || k.version.CTime != f.ctime: // a write sets the time before the size
			later[f.name] = true
		default:
			err = r.touch(ctx, f, k)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
