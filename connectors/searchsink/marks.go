package searchsink

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/millrace/millrace/connectors/internal/follow"
)

var (
	_ follow.Marker      = (*indexEditor)(nil)
	_ follow.TaskMarker  = (*indexEditor)(nil)
	_ follow.TableMarker = (*indexEditor)(nil)
)

// ConfirmTarget lets a pipeline's worker check that the target has lost no writes.
func (t *task) ConfirmTarget(ctx context.Context, now bool) error {
	if err := t.follower.ConfirmTarget(ctx, now); err != nil || !now {
		return err
	}
	if err := t.collections.report(ctx); err != nil { // the next check repeats it
		t.tc.Logger.Debug("cannot read the mappings of the indexes", "err", err)
	}
	return nil
}

// SpreadsSources lets a pipeline give its sources to several tasks. The versions of documents belong
// to a source's topic, so they reject the late writes of any task.
func (*task) SpreadsSources() {}

// markStore reads and writes the marks that reveal a restore of the target.
type markStore struct {
	server    *server
	connector string
	// index is the index of versions.
	index string
}

// marker keeps the mark of one task as the version of a document.
type marker struct {
	server    *server
	connector string
	path      string
}

// MarkerOf implements follow.TaskMarker.
func (s markStore) MarkerOf(task int) follow.Marker {
	sum := sha256.Sum256([]byte(s.connector))
	path := fmt.Sprintf("%s/_doc/mark-%x", pathOf(s.index), sum[:16])
	if task > 0 {
		path = fmt.Sprintf("%s-%d", path, task)
	}
	return marker{s.server, s.connector, path}
}

// ReadMark implements follow.Marker.
func (s markStore) ReadMark(ctx context.Context) (int64, error) { return s.MarkerOf(0).ReadMark(ctx) }

// WriteMark implements follow.Marker.
func (s markStore) WriteMark(ctx context.Context, mark int64) error {
	return s.MarkerOf(0).WriteMark(ctx, mark)
}

// ReadMark implements follow.Marker.
func (m marker) ReadMark(ctx context.Context) (int64, error) {
	var got struct {
		Version int64 `json:"_version"`
	}
	err := m.server.request(ctx, http.MethodGet, m.path, nil, &got)
	if se, ok := errors.AsType[*statusError](err); ok && se.status == http.StatusNotFound {
		return 0, nil
	}
	return got.Version, err
}

// WriteMark implements follow.Marker.
func (m marker) WriteMark(ctx context.Context, mark int64) error {
	path := fmt.Sprintf("%s?version_type=external_gte&version=%d", m.path, mark)
	return m.server.request(ctx, http.MethodPut, path, object{"connector": m.connector}, nil)
}

// ReadTableMarks implements follow.TableMarker. An index of the sink has the mark 1. One that the
// server has created for a write after a deletion has none.
func (s markStore) ReadTableMarks(ctx context.Context, names []string) (map[string]int64, error) {
	marks := map[string]int64{}
	for rest := names; len(rest) > 0; {
		path := pathOf(rest[0])
		for rest = rest[1:]; len(rest) > 0 && len(path) < pathBytesMax; rest = rest[1:] {
			path += "," + url.PathEscape(rest[0])
		}
		s.readMarksAt(ctx, path, marks)
	}
	for _, name := range names {
		if _, isRead := marks[name]; isRead {
			continue
		}
		x, err := s.server.readIndex(ctx, name)
		if err != nil {
			return nil, err
		}
		if x.hasOwn {
			marks[name] = 1
		}
	}
	return marks, nil
}

// pathBytesMax leaves room for one more name in the server's request line of 4 kB.
const pathBytesMax = 3000

// readMarksAt adds the marks of several indexes, and of their aliases. After an error it adds none,
// and the requests for single indexes report the cause.
func (s markStore) readMarksAt(ctx context.Context, path string, marks map[string]int64) {
	var got map[string]struct {
		Aliases  object
		Mappings struct {
			Meta object `json:"_meta"`
		}
	}
	const query = "?ignore_unavailable=true&filter_path=**.aliases,**.mappings._meta"
	if s.server.request(ctx, http.MethodGet, path+query, nil, &got) != nil {
		return
	}
	for name, x := range got {
		var mark int64
		if x.Mappings.Meta["millrace"] != nil {
			mark = 1
		}
		marks[name] = mark
		for alias := range x.Aliases {
			marks[alias] = max(marks[alias], mark)
		}
	}
}
