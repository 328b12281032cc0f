package searchsink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

var _ follow.Archive = (*indexEditor)(nil)

// idsOf returns the ID of each key's document. It is empty for an invalid key.
func idsOf(keys follow.Keys) []string {
	ids := make([]string, len(keys.Rows))
	for i, row := range keys.Rows {
		if id, err := idOf(keys.Table, keys.Table.Key, row); err == nil {
			ids[i] = id
		}
	}
	return ids
}

// HasKeys implements follow.Archive. An alias of several indexes cannot tell, and so may have each key.
func (e *indexEditor) HasKeys(ctx context.Context, _ string, keys follow.Keys, table string) ([]bool, error) {
	found := make([]bool, len(keys.Rows))
	var places []place
	var rows []int
	for i, id := range idsOf(keys) {
		if id != "" && !e.v.Bool(keyIgnore) {
			places, rows = append(places, place{table, id}), append(rows, i)
		}
	}
	docs, err := e.server.get(ctx, places, false)
	for i, d := range docs {
		found[rows[i]] = d.Found || d.Error != nil && d.Error.Type != notFound
	}
	return found, err
}

// SaveKeys implements follow.Archive.
func (e *indexEditor) SaveKeys(ctx context.Context, from string, keys follow.Keys, to follow.Destination) error {
	return e.saveMatching(ctx, from, object{"ids": object{"values": idsOf(keys)}}, follow.Stale{}, to)
}

// SaveAll implements follow.Archive.
func (e *indexEditor) SaveAll(ctx context.Context, from string, rows follow.Stale, to follow.Destination) error {
	if e.v.Bool(keyIgnore) { // the sink only adds documents
		return nil
	}
	return e.saveMatching(ctx, from, everything, rows, to)
}

func (e *indexEditor) saveMatching(
	ctx context.Context, from string, query object, rows follow.Stale, to follow.Destination,
) error {
	x, err := e.server.readIndex(ctx, from)
	if err != nil || len(x.concrete) == 0 {
		return err
	}
	if err := e.server.checkWholeSource(ctx, x); err != nil {
		return err
	}
	if err := e.ensureLike(ctx, x, to.Table); err != nil {
		return err
	}
	isNamed, err := e.selectIDs(ctx, rows)
	if err != nil {
		return err
	}
	return e.rewriter.rewrite(ctx, from, query, func(h *hit) ([]*write, error) {
		if !inShard(h.Source, rows.Shard) || !isNamed(h.ID) {
			return nil, nil
		}
		doc, err := h.document()
		if err == nil && len(to.Key) > 0 {
			doc.names = slices.DeleteFunc(doc.names, func(name string) bool { return !slices.Contains(to.Key, name) })
		}
		return []*write{{place: place{to.Table, h.ID}, doc: doc, creates: true}}, err
	})
}

// ensureLike gives an index the fields of another one, and creates it without ingest pipelines.
func (e *indexEditor) ensureLike(ctx context.Context, x *index, name string) error {
	like, err := e.server.readIndex(ctx, name)
	if err != nil {
		return err
	}
	if len(like.concrete) > 0 {
		missing := maps.Clone(x.fields)
		maps.DeleteFunc(missing, func(field string, _ object) bool { return like.fields[field] != nil })
		if len(missing) == 0 {
			return nil
		}
		return e.server.request(ctx, http.MethodPut, pathOf(name)+"/_mapping", object{"properties": missing}, nil)
	}
	d, err := e.server.designOf(ctx, slices.Max(x.concrete))
	if err != nil {
		return err
	}
	for _, setting := range pipelineSettings {
		if d.Settings["index."+setting] != nil {
			d.Settings["index."+setting] = json.RawMessage(`"_none"`)
		}
	}
	return e.createLike(ctx, name, d, x.fields, lifecycleSettings, func() error { return nil })
}

// DropEqual implements follow.Archive.
func (e *indexEditor) DropEqual(ctx context.Context, saved follow.Destination, copyName string) error {
	var page []hit
	err := e.rewriter.rewrite(ctx, saved.Table, everything, func(h *hit) (deletes []*write, err error) {
		if page = append(page, *h); len(page) == pageSize {
			deletes, err = e.deletesOfEqual(ctx, page, copyName, saved.KeysOnly)
			page = nil
		}
		return deletes, err
	})
	if err != nil {
		return err
	}
	deletes, err := e.deletesOfEqual(ctx, page, copyName, saved.KeysOnly)
	if err != nil {
		return err
	}
	refused, err := e.writer.sendAll(ctx, deletes)
	if len(refused) > 0 {
		return errors.Unwrap(refused[0]) // no record is to blame
	}
	return err
}

func (e *indexEditor) deletesOfEqual(
	ctx context.Context, saved []hit, copyName string, keysOnly bool,
) (deletes []*write, _ error) {
	places := make([]place, len(saved))
	for i := range saved {
		places[i] = place{copyName, saved[i].ID}
	}
	present, err := e.server.get(ctx, places, true)
	for i, now := range present {
		if old := &saved[i]; now.Found && (keysOnly || haveSameValues(old.Source, now.Source)) {
			deletes = append(deletes, &write{place: place{old.Index, old.ID}, version: old.Version + 1})
		}
	}
	return deletes, err
}

// haveSameValues reports whether a document still has all values of its saved version.
func haveSameValues(old, now source) bool {
	for _, doc := range []source{old, now} {
		for field := range doc {
			if field != follow.StampColumn && !bytes.Equal(valueIn(old, field), valueIn(now, field)) {
				return false
			}
		}
	}
	return true
}

// RestoreAt implements follow.VersionedArchive.
func (e *indexEditor) RestoreAt(next *record.Record) { e.event = next }

// Restore implements follow.Archive. The target has no constraints.
func (e *indexEditor) Restore(ctx context.Context, saved, copyName string) (refused int64, err error) {
	return 0, e.restore(ctx, saved, copyName)
}

// restore writes saved rows to their copy.
func (e *indexEditor) restore(ctx context.Context, saved, copyName string) error {
	version, err := e.eventVersion(ctx)
	if err != nil {
		return err
	}
	x, err := e.server.readIndex(ctx, saved)
	if err != nil {
		return err
	}
	if err := e.rewriter.editAs(ctx, x, copyName, version-1, func(source) bool { return true }); err != nil {
		return err
	}
	return e.server.refresh(ctx, copyName)
}
