package searchsink

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// versionRows implements follow.Rows.
type versionRows struct{}

// Time implements follow.Rows.
func (versionRows) Time(d *document, field string) int64 {
	at, err := time.Parse(time.RFC3339Nano, textOf(d.values[field]))
	if err != nil {
		return 0
	}
	return at.UnixMicro()
}

// WithTime implements follow.Rows.
func (versionRows) WithTime(d *document, field string, us int64) *document {
	out := *d
	out.names, out.values = slices.Clone(d.names), maps.Clone(d.values)
	out.setTime(field, us)
	return &out
}

// Equal implements follow.Rows.
func (versionRows) Equal(stored, d *document) bool {
	return !slices.ContainsFunc(d.names, func(name string) bool {
		return !follow.IsOwn(name) && !bytes.Equal(unwrap(valueIn(stored.values, name)), unwrap(d.values[name]))
	})
}

// pastVersion returns the write of the version that w ends. A repeated record may find another current document, so
// the id depends only on the record, and the first write stays.
func pastVersion(w *write, nth int32, doc *document) *write {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d", w.id, w.version, nth))
	id := hex.EncodeToString(sum[:16])
	return &write{place: place{w.index, id}, version: 1, once: true, doc: doc, record: w.record}
}

// writeHistory stores the versions that the pending writes end, and gives the new versions their times.
func (t *task) writeHistory(ctx context.Context) (guilty []error, err error) {
	places := slices.Collect(maps.Keys(t.pending))
	docs, err := t.server.get(ctx, places, true)
	if err != nil {
		return nil, err
	}
	current, applied := map[place]*document{}, map[place]int64{}
	for i, d := range docs {
		p := places[i]
		if isWideAlias(d.Error) || d.Found && d.Source == nil {
			return nil, t.writer.blocks(t.pending[p], tables.Errorf(p.index,
				"%s needs %s to be a single index with _source",
				configdef.Ref(tables.TableShape+"="+tables.History), p.index))
		}
		if !d.Found {
			continue
		}
		applied[p] = d.Version
		if current[p], err = d.document(); err != nil {
			return nil, err
		}
	}
	var past []*write
	for _, w := range t.order {
		if w.version <= applied[w.place] {
			w.void = true
			continue
		}
		r := &t.writer.batch[w.record]
		c := follow.Change[place, *document]{
			Key: w.place, Row: w.doc, Deleted: w.doc == nil, TimeUS: w.timeUS, Offset: r.Offset,
		}
		if ended, _ := t.versions.Apply(tables.History, versionRows{}, current, &c); ended != nil {
			past = append(past, pastVersion(w, r.Nth, *ended))
		}
		w.doc = c.Row
	}
	return t.writer.sendAll(ctx, past)
}
