package searchsink

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

type object = map[string]any

// index is an index, or an alias with its indexes.
type index struct {
	name     string
	concrete []string // empty if it does not exist
	fields   map[string]object
	// own is true if the sink has created the only index, and so may replace it.
	own bool
	// hasOwn is true if the sink has created any of the indexes.
	hasOwn bool
	// hasTemplates is true if a mapping has dynamic templates.
	hasTemplates bool
	// rebuildID is the id of the rebuild that has filled the index completely, or "".
	rebuildID string
}

func pathOf(index string) string { return "/" + url.PathEscape(index) }

// except returns nil for an error of the given type.
func except(err error, kind string) error {
	if se, ok := errors.AsType[*statusError](err); ok && se.Type == kind {
		return nil
	}
	return err
}

const notFound = "index_not_found_exception"

func (sv *server) readIndex(ctx context.Context, name string) (*index, error) {
	defer sv.moved()
	return sv.client.readIndex(ctx, name)
}

func (c *client) readIndex(ctx context.Context, name string) (*index, error) {
	var got map[string]struct {
		Mappings struct {
			Meta       object `json:"_meta"`
			Properties map[string]object
			Templates  []object `json:"dynamic_templates"`
		}
	}
	err := c.call(ctx, http.MethodGet, pathOf(name)+"/_mapping", nil, &got)
	x := &index{name: name, fields: map[string]object{}}
	for concrete, m := range got {
		x.concrete, x.own = append(x.concrete, concrete), len(got) == 1 && m.Mappings.Meta["millrace"] != nil
		x.hasOwn = x.hasOwn || m.Mappings.Meta["millrace"] != nil
		x.hasTemplates = x.hasTemplates || len(m.Mappings.Templates) > 0
		x.rebuildID, _ = m.Mappings.Meta[metaRebuild].(string)
		maps.Copy(x.fields, m.Mappings.Properties)
	}
	return x, except(err, notFound)
}

// createIndex creates an index, to which the server's templates apply.
func (sv *server) createIndex(ctx context.Context, name string, fields map[string]object) error {
	body := object{"mappings": object{"_meta": object{"millrace": sv.tc.Connector}, "properties": fields}}
	return except(sv.request(ctx, http.MethodPut, pathOf(name), body, nil), "resource_already_exists_exception")
}

// fieldFor returns the mapping that accepts all values of a column. It returns nil if the server must guess.
func fieldFor(c *record.Column) object {
	if item := tables.ArrayItem(c); item != nil && !c.Guessed {
		field := fieldFor(item)
		if field["type"] == "double" {
			field["ignore_malformed"] = true // NaN
		}
		return field
	}
	switch {
	case c.Guessed && c.Type != tables.UnboundedText, c.Untyped, c.Name == "_id",
		c.Family == record.FamilyVector, strings.HasSuffix(c.Type, "[]"),
		tables.PGVector(tables.ParseType(c.Type).Base) != "":
		return nil
	case isBoolean(c) || c.Family == record.FamilyBit && c.Length <= 1:
		return object{"type": "boolean"}
	case c.Family == record.FamilyBigInt && c.Unsigned || c.Family == record.FamilyBit && c.Length >= 64:
		return object{"type": "double"} // not every server has unsigned_long
	}
	switch c.Family {
	case record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt,
		record.FamilyYear, record.FamilyBit:
		return object{"type": "long"}
	case record.FamilyDecimal, record.FamilyNumeric, record.FamilyFloat, record.FamilyDouble:
		return object{"type": "double"}
	case record.FamilyDate, record.FamilyDateTime, record.FamilyTimestamp, record.FamilyInstant:
		return object{"type": "date", "ignore_malformed": true} // infinity, and years BC
	case record.FamilyBinary, record.FamilyVarbinary, record.FamilyBlob, record.FamilyGeometry:
		return object{"type": "binary"}
	case record.FamilyJSON: // the same member can have different types in two rows
		return object{"type": "object", "enabled": false}
	}
	return object{"type": "text", "fields": keywordField}
}

// hit is a document as a search returns it.
type hit struct {
	stored
	ID string `json:"_id"`
}

// completeness is the part of a response that says whether all shards have taken part.
type completeness struct {
	Shards struct{ Failed int } `json:"_shards"`
}

var errIncomplete = connectors.Retriable(errors.New("the server has returned only a part of the index's documents"))

// refresh makes all written documents searchable.
func (sv *server) refresh(ctx context.Context, name string) error {
	var got completeness
	err := sv.request(ctx, http.MethodPost, pathOf(name)+"/_refresh", nil, &got)
	if err == nil && got.Shards.Failed > 0 {
		return errIncomplete
	}
	return err
}

// pageSize is the number of documents in one response of a scroll.
const pageSize = 500

var everything = object{"match_all": object{}}

// rewriter reads the documents of an index page by page, and writes changed ones.
type rewriter struct {
	server   *server
	writer   *bulkWriter
	pageSize int64
}

// rewrite sends the writes that change returns for each document of a query.
func (r rewriter) rewrite(ctx context.Context, name string, query object, change func(*hit) ([]*write, error)) error {
	if err := r.server.refresh(ctx, name); err != nil {
		return err
	}
	path := pathOf(name) + "/_search?scroll=5m&allow_partial_search_results=false"
	body := object{"query": query, "version": true, "sort": "_doc", "size": r.pageSize}
	scroll := ""
	defer func() { // otherwise it expires
		_ = r.server.request(ctx, http.MethodDelete, "/_search/scroll", object{"scroll_id": scroll}, nil)
	}()
	for seen := 0; ; {
		var page struct {
			completeness
			Scroll string `json:"_scroll_id"`
			Hits   struct {
				Total struct{ Value int }
				Hits  []hit
			}
		}
		if err := r.server.request(ctx, http.MethodPost, path, body, &page); err != nil {
			return err
		}
		scroll, seen = page.Scroll, seen+len(page.Hits.Hits)
		done := seen >= page.Hits.Total.Value
		if page.Shards.Failed > 0 || len(page.Hits.Hits) == 0 && !done { // a repeated request skips a page
			return errIncomplete
		}
		if err := r.rewritePage(ctx, page.Hits.Hits, change); err != nil || done {
			return err
		}
		path, body = "/_search/scroll", object{"scroll": "5m", "scroll_id": scroll}
	}
}

func (r rewriter) rewritePage(ctx context.Context, hits []hit, change func(*hit) ([]*write, error)) error {
	var writes []*write
	for i := range hits {
		some, err := change(&hits[i])
		if err != nil {
			return err
		}
		writes = append(writes, some...)
	}
	refused, err := r.writer.sendAll(ctx, writes)
	if len(refused) > 0 {
		return errors.Unwrap(refused[0]) // no record is to blame
	}
	return err
}

// source has the fields of a stored document.
type source = map[string]json.RawMessage

// edit changes the documents of an index, and keeps their versions. It writes them to another index if to is not empty.
// change reports whether a document must be written.
func (r rewriter) edit(ctx context.Context, x *index, to string, change func(source) bool) error {
	return r.editAs(ctx, x, to, 0, change)
}

// editAs is edit with a version for all documents, unless that is 0.
func (r rewriter) editAs(ctx context.Context, x *index, to string, version int64, change func(source) bool) error {
	if err := r.server.checkWholeSource(ctx, x); err != nil {
		return err
	}
	return r.rewrite(ctx, x.name, everything, func(h *hit) ([]*write, error) {
		if !change(h.Source) {
			return nil, nil
		}
		doc, err := h.document()
		return []*write{{place: place{cmp.Or(to, h.Index), h.ID}, version: cmp.Or(version, h.Version), doc: doc}}, err
	})
}

// checkWholeSource returns an error unless an index returns its documents as it has got them.
func (sv *server) checkWholeSource(ctx context.Context, x *index) error {
	for _, concrete := range x.concrete {
		m, err := sv.mappingOf(ctx, concrete)
		if err != nil {
			return err
		}
		if s := m.Source; s.Enabled != nil && !*s.Enabled || len(s.Includes)+len(s.Excludes) > 0 {
			return fmt.Errorf("index %s leaves fields out of _source, which the change would erase", concrete)
		}
	}
	return nil
}
