package clickhousesink

import (
	"context"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
)

// noticeBoard has the findings about objects that a user must repair in ClickHouse. It withdraws
// each when the server shows the repair.
type noticeBoard struct {
	tc  connectors.TaskContext
	cfg *taskConfig
	db  *session

	open    map[string]notice
	checked time.Time
}

type notice struct {
	connectors.Finding
	// lasts is a query that returns a row until the repair.
	lasts string
}

// add notes a problem. The next check reports it.
func (nb *noticeBoard) add(name, lasts string, f connectors.Finding) {
	if nb.open == nil {
		nb.open = map[string]notice{}
	}
	nb.open[name], nb.checked = notice{f, lasts}, time.Time{}
}

// check reports and withdraws notices, at most once in lookAge. A failed check is repeated.
func (nb *noticeBoard) check(ctx context.Context) {
	if len(nb.open) == 0 || time.Since(nb.checked) < lookAge {
		return
	}
	nb.checked = time.Now()
	for name, n := range nb.open {
		if rows, err := nb.db.query(ctx, n.lasts); err != nil || len(rows) > 0 {
			nb.tc.SetFindings(name, n.Finding)
			continue
		}
		nb.tc.SetFindings(name)
		stored := nb.storesViews() && strings.HasPrefix(name, viewNotes)
		if !stored || nb.tc.Notes.Save(ctx, connectors.Note{Name: name}) == nil {
			delete(nb.open, name)
		}
	}
}

// storesViews reports whether the config requires access to the notes.
func (nb *noticeBoard) storesViews() bool {
	return nb.tc.Notes != nil && (nb.cfg.following.Rename || nb.cfg.following.Retype)
}

// checkSoon makes the next check ask the server, however recent the last one is.
func (nb *noticeBoard) checkSoon() { nb.checked = time.Time{} }
