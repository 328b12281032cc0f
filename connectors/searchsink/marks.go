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
	_ follow.Marker      = (*task)(nil)
	_ follow.TableMarker = (*task)(nil)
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

// markPath returns the path of the document whose version is the connector's mark.
func (t *task) markPath() string {
	sum := sha256.Sum256([]byte(t.tc.Connector))
	return fmt.Sprintf("%s/_doc/mark-%x", pathOf(t.v.String(keyVersions)), sum[:16])
}

// ReadMark implements follow.Marker.
func (t *task) ReadMark(ctx context.Context) (int64, error) {
	var got struct {
		Version int64 `json:"_version"`
	}
	err := t.request(ctx, http.MethodGet, t.markPath(), nil, &got)
	if se, ok := errors.AsType[*statusError](err); ok && se.status == http.StatusNotFound {
		return 0, nil
	}
	return got.Version, err
}

// WriteMark implements follow.Marker.
func (t *task) WriteMark(ctx context.Context, mark int64) error {
	path := fmt.Sprintf("%s?version_type=external_gte&version=%d", t.markPath(), mark)
	return t.request(ctx, http.MethodPut, path, object{"connector": t.tc.Connector}, nil)
}

// ReadTableMarks implements follow.TableMarker. An index of the sink has the mark 1. One that the
// server has created for a write after a deletion has none.
func (t *task) ReadTableMarks(ctx context.Context, names []string) (map[string]int64, error) {
	marks := map[string]int64{}
	for rest := names; len(rest) > 0; {
		path := pathOf(rest[0])
		for rest = rest[1:]; len(rest) > 0 && len(path) < pathBytesMax; rest = rest[1:] {
			path += "," + url.PathEscape(rest[0])
		}
		t.readMarksAt(ctx, path, marks)
	}
	for _, name := range names {
		if _, isRead := marks[name]; isRead {
			continue
		}
		x, err := t.readIndex(ctx, name)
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
func (t *task) readMarksAt(ctx context.Context, path string, marks map[string]int64) {
	var got map[string]struct {
		Aliases  object
		Mappings struct {
			Meta object `json:"_meta"`
		}
	}
	const query = "?ignore_unavailable=true&filter_path=**.aliases,**.mappings._meta"
	if t.request(ctx, http.MethodGet, path+query, nil, &got) != nil {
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
