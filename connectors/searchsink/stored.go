package searchsink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// stored is a document as _mget returns it.
type stored struct {
	Index   string `json:"_index"`
	Version int64  `json:"_version"`
	Found   bool
	Source  map[string]json.RawMessage `json:"_source"`
	Error   *cause
}

// document returns the fields without the line breaks that other writers may have stored.
func (d stored) document() (_ *document, err error) {
	doc := &document{names: slices.Sorted(maps.Keys(d.Source)), values: d.Source}
	for name, raw := range d.Source {
		if doc.values[name], err = compact(nil, raw); err != nil {
			return nil, err
		}
	}
	return doc, nil
}

// get reads documents. It retries while an index or a shard is unavailable, which _mget reports for each document. The
// errors that remain in the result are a missing index and an alias of several indexes.
func (sv *server) get(ctx context.Context, places []place, source bool) (docs []stored, err error) {
	for list := range slices.Chunk(places, int(sv.v.Int(keyBatch))) {
		var q struct {
			Docs []map[string]any `json:"docs"`
		}
		for _, p := range list {
			q.Docs = append(q.Docs, map[string]any{"_index": p.index, "_id": p.id, "_source": source})
		}
		body, err := json.Marshal(q)
		if err != nil {
			return nil, err
		}
		var got struct{ Docs []stored }
		err = sv.patiently(ctx, func() error {
			got.Docs = nil
			if err := sv.client.call(ctx, http.MethodPost, "/_mget", body, &got); err != nil {
				return err
			}
			if len(got.Docs) != len(list) {
				return fmt.Errorf("the server returned %d documents of %d", len(got.Docs), len(list))
			}
			for i, d := range got.Docs {
				switch e := d.Error; {
				case e == nil || e.Type == "index_not_found_exception" || isWideAlias(e):
				case e.Type == "security_exception" || e.Type == "routing_missing_exception":
					return tables.Errorf(list[i].index, "index %s: %s", list[i].index, e)
				default:
					return connectors.Retriable(fmt.Errorf("index %s: %s", list[i].index, e))
				}
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("cannot read stored documents: %w", err)
		}
		docs = append(docs, got.Docs...)
	}
	return docs, nil
}

func isWideAlias(c *cause) bool {
	return c != nil && strings.Contains(c.Reason, "has more than one ind")
}

// indexesOf returns the indexes of an alias. Unlike _alias, _field_caps needs only the privilege to read.
func (sv *server) indexesOf(ctx context.Context, alias string) ([]string, error) {
	var got struct{ Indices []string }
	err := sv.patiently(ctx, func() error {
		return sv.client.call(ctx, http.MethodGet, "/"+url.PathEscape(alias)+"/_field_caps?fields=_id", nil, &got)
	})
	if err != nil {
		return nil, fmt.Errorf("cannot list the indexes of alias %s: %w", alias, err)
	}
	return got.Indices, nil
}

// copies reads each write's document from all indexes of its alias, except the index that has taken the write. It calls
// found for the documents that exist.
func (sv *server) copies(ctx context.Context, writes []*write, source bool, found func(*write, stored)) error {
	var aliases []string
	for _, w := range writes {
		aliases = append(aliases, w.index)
	}
	indexes, err := readEach(ctx, aliases, sv.indexesOf)
	if err != nil {
		return err
	}
	var places []place
	var of []*write
	for _, w := range writes {
		for _, index := range indexes[w.index] {
			if index != w.takenBy {
				places, of = append(places, place{index, w.id}), append(of, w)
			}
		}
	}
	docs, err := sv.get(ctx, places, source)
	for i, d := range docs {
		if d.Found {
			found(of[i], d)
		}
	}
	return err
}

// olderCopies returns the deletes for documents that an alias still has in an index from before a rollover.
func (sv *server) olderCopies(ctx context.Context, writes []*write) (deletes []*write, err error) {
	var aliased []*write
	for _, w := range writes {
		if w.takenBy != "" && w.takenBy != w.index {
			aliased = append(aliased, w)
		}
	}
	err = sv.copies(ctx, aliased, false, func(w *write, d stored) {
		deletes = append(deletes, &write{place: place{d.Index, w.id}, version: w.version, record: w.record})
	})
	return deletes, err
}

// complete fills missing columns from the stored documents. A row without a document fails.
func (t *task) complete(ctx context.Context, writes []*write) (guilty []error, err error) {
	var lacking, aliased []*write
	var places []place
	for _, w := range writes {
		if w.doc != nil && len(w.doc.lacks) > 0 {
			lacking, places = append(lacking, w), append(places, w.place)
		}
	}
	docs, err := t.server.get(ctx, places, true)
	if len(docs) == 0 || err != nil {
		return nil, err
	}
	newest := map[*write]stored{}
	for i, w := range lacking {
		if newest[w] = docs[i]; isWideAlias(docs[i].Error) {
			aliased = append(aliased, w)
		}
	}
	err = t.server.copies(ctx, aliased, true, func(w *write, d stored) {
		if d.Version > newest[w].Version {
			newest[w] = d
		}
	})
	if err != nil {
		return nil, err
	}
	var indexes []string
	for _, d := range newest {
		if d.Found {
			indexes = append(indexes, d.Index)
		}
	}
	mappings, err := readEach(ctx, indexes, t.server.mappingOf)
	if err != nil {
		return nil, err
	}
	for _, w := range lacking {
		d := newest[w]
		if !d.Found && w.doc.deleted {
			continue
		}
		if !d.Found {
			err := fmt.Errorf("cannot write to %s: the index lacks the document, and the change does not have all columns "+
				"to create it: load the table again", w.index)
			guilty = append(guilty, &connectors.RecordError{Index: w.record, Err: err})
			continue
		}
		if err := mappings[d.Index].check(w.doc.lacks, d); err != nil {
			return nil, t.writer.blocks(w,
				tables.Errorf(w.index, "cannot update a document of index %s: %w", d.Index, err))
		}
		old, err := d.document()
		if err != nil {
			return nil, err
		}
		w.doc.complete(old)
	}
	return guilty, nil
}

// mapping is the part of an index's mapping that decides which fields _source contains.
type mapping struct {
	Source struct {
		Enabled            *bool
		Includes, Excludes []string
	} `json:"_source"`
	Properties map[string]struct{ Type string }
	forbidden  bool // the user may not read the mapping
}

func (sv *server) mappingOf(ctx context.Context, index string) (*mapping, error) {
	var got map[string]struct{ Mappings mapping }
	err := sv.patiently(ctx, func() error {
		return sv.client.call(ctx, http.MethodGet, "/"+url.PathEscape(index)+"/_mapping", nil, &got)
	})
	if se, ok := errors.AsType[*statusError](err); ok && se.status == http.StatusForbidden {
		return &mapping{forbidden: true}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the mapping of index %s: %w", index, err)
	}
	m := got[index].Mappings
	return &m, nil
}

// check returns an error if the index may hold a value of one of the columns that d does not show. Writing the document
// again would erase that value.
func (m *mapping) check(columns []string, d stored) error {
	for _, name := range columns {
		_, shown := d.Source[name]
		filtered := m.Source.Enabled != nil && !*m.Source.Enabled || len(m.Source.Includes) > 0 ||
			strings.HasSuffix(m.Properties[name].Type, "vector")
		excluded := slices.ContainsFunc(m.Source.Excludes, func(pattern string) bool {
			return matches(pattern, name) && !shown || hidesPart(pattern, name, d.Source[name])
		})
		switch {
		case m.forbidden && !shown:
			return fmt.Errorf("the change and the stored document lack column %q, and the user may not read the mapping "+
				"to see whether the update would erase it: grant view_index_metadata", name)
		case excluded || filtered && !shown:
			return fmt.Errorf("the change lacks column %q, and _source does not contain its whole value, so the update "+
				"would erase it: keep the field in _source, or let the source log whole rows (REPLICA IDENTITY FULL, "+
				"binlog_row_image=FULL) and load the table again", name)
		}
	}
	return nil
}

// matches reports whether a field matches a pattern of _source, in which * stands for any text.
func matches(pattern, field string) bool {
	ok, _ := regexp.MatchString("^"+strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")+"$", field) // it is valid
	return ok
}

// hidesPart reports whether a pattern can match a field inside a value.
func hidesPart(pattern, field string, value json.RawMessage) bool {
	if len(value) == 0 || value[0] != '{' && value[0] != '[' {
		return false
	}
	head, _, wild := strings.Cut(pattern, "*")
	return strings.HasPrefix(head, field+".") || wild && strings.HasPrefix(field, head)
}
