package searchsink

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
)

// design is an index's settings and mappings. Numbers stay text, so that none is rounded.
type design struct {
	Aliases  map[string]map[string]json.RawMessage
	Mappings map[string]json.RawMessage
	Settings map[string]json.RawMessage
}

func (sv *server) designOf(ctx context.Context, concrete string) (design, error) {
	var got map[string]design
	err := sv.request(ctx, http.MethodGet, pathOf(concrete)+"?flat_settings=true", nil, &got)
	return got[concrete], err
}

// Prefixes of settings, without "index.".
var (
	// serverSettings describe one index's state and origin, so no other index can have them.
	serverSettings = []string{
		"uuid", "creation_date", "provided_name", "version.", "history.uuid", "resize.", "shrink.", "blocks.",
		"routing.allocation.initial_recovery.", "verified_before_close", "remote_store.", "frozen",
	}
	// lifecycleSettings would let the server delete or roll over rows that were set aside.
	lifecycleSettings = []string{"lifecycle.", "plugins.index_state_management.", "opendistro.index_state_management."}
	// pipelineSettings wait for the end of a copy, because its documents have been through them.
	pipelineSettings = []string{"default_pipeline", "final_pipeline"}
)

// createLike creates an index with a design and the given fields, but without aliases and the
// settings in skip. It runs fill while the index has no ingest pipelines.
func (e *indexEditor) createLike(
	ctx context.Context, name string, d design, fields map[string]object, skip []string, fill func() error,
) error {
	settings, pipelines, meta, mappings := object{}, object{}, object{}, object{}
	for key, value := range d.Settings {
		has := func(prefix string) bool { return strings.HasPrefix(key, "index."+prefix) }
		if slices.ContainsFunc(pipelineSettings, has) {
			settings[key], pipelines[key] = "_none", value
		} else if !slices.ContainsFunc(serverSettings, has) && !slices.ContainsFunc(skip, has) {
			settings[key] = value
		}
	}
	for key, value := range d.Mappings {
		mappings[key] = value
	}
	if e.analytics && mappings["dynamic_templates"] == nil {
		mappings["dynamic_templates"] = memberTemplates
	}
	_ = json.Unmarshal(d.Mappings["_meta"], &meta) // a user's index may have none
	delete(meta, metaRebuild)
	meta["millrace"], mappings["_meta"], mappings["properties"] = e.tc.Connector, meta, fields
	err := e.server.request(ctx, http.MethodPut, pathOf(name), object{"settings": settings, "mappings": mappings}, nil)
	if err != nil {
		return err
	}
	if err := e.server.removeAliases(ctx, name); err != nil {
		return err
	}
	clear(e.collections.indexes)
	if err := fill(); err != nil {
		return err
	}
	if len(pipelines) > 0 {
		if err := e.server.request(ctx, http.MethodPut, pathOf(name)+"/_settings", pipelines, nil); err != nil {
			return err
		}
	}
	return e.server.refresh(ctx, name)
}

// removeAliases removes the aliases that a template has given a copy. They would show rows twice.
func (sv *server) removeAliases(ctx context.Context, name string) error {
	d, err := sv.designOf(ctx, name)
	var actions []object
	for alias := range d.Aliases {
		actions = append(actions, object{"remove": object{"index": name, "alias": alias}})
	}
	if len(actions) == 0 {
		return err
	}
	return sv.request(ctx, http.MethodPost, "/_aliases", object{"actions": actions}, nil)
}

// CopyRows implements follow.Target. The documents keep their ids and versions.
func (e *indexEditor) CopyRows(ctx context.Context, from, to string, shard follow.Shard) error {
	x, err := e.server.readIndex(ctx, from)
	if err != nil || len(x.concrete) == 0 {
		return err
	}
	earlier, err := e.server.readIndex(ctx, to)
	if err != nil {
		return err
	}
	if len(earlier.concrete) > 0 && !earlier.own {
		return fmt.Errorf("index %s exists, and the sink has not created it: rename or delete it", to)
	}
	if err := e.DropTable(ctx, to); err != nil {
		return err
	}
	d, err := e.server.designOf(ctx, slices.Max(x.concrete)) // after a rollover, the newest
	if err != nil {
		return err
	}
	return e.createLike(ctx, to, d, x.fields, lifecycleSettings, func() error {
		return e.rewriter.edit(ctx, x, to, func(doc source) bool { return inShard(doc, shard) })
	})
}

// eventVersion returns the version of the table event that is being applied, or 0. It lies between
// those of the earlier and the later records.
func (e *indexEditor) eventVersion(ctx context.Context) (int64, error) {
	if e.event == nil {
		return 0, nil
	}
	tp := connectors.TopicPartition{Topic: e.event.From(), Partition: e.event.Partition}
	base, err := e.bases.baseOf(ctx, tp, e.event.Offset)
	return base + e.event.Offset, err
}

// Clear implements follow.Target. Its deletes lose against later records, and against MoveRows.
func (e *indexEditor) Clear(ctx context.Context, name string) error {
	version, err := e.eventVersion(ctx)
	if err != nil {
		return err
	}
	if err := e.rewriter.rewrite(ctx, name, everything, func(h *hit) ([]*write, error) {
		return []*write{{place: place{h.Index, h.ID}, version: max(h.Version, version)}}, nil
	}); err != nil {
		return err
	}
	return e.server.refresh(ctx, name)
}

// HasDependents is true for each index: the server does not tell a user's settings from its own,
// and a rename would copy all documents too.
func (*indexEditor) HasDependents(context.Context, string) (bool, error) { return true, nil }

// MoveRows fills an empty index with the documents of another. They get the version of the table
// event, because their own may be lower than those of the deleted documents.
func (e *indexEditor) MoveRows(ctx context.Context, from, to string) error {
	version, err := e.eventVersion(ctx)
	if err != nil {
		return err
	}
	x, err := e.server.readIndex(ctx, from)
	if err != nil {
		return err
	}
	var moved int64
	if err := e.rewriter.editAs(ctx, x, to, version, func(source) bool { moved++; return true }); err != nil {
		return err
	}
	got, err := e.server.count(ctx, to)
	if err == nil && got.Count < moved { // the server forgets deletes after index.gc_deletes
		return connectors.Retriable(fmt.Errorf("index %s has taken only %d of %d documents, because it remembers newer "+
			"deletes", to, got.Count, moved))
	}
	return err
}

// moveMapping renames a field of a mapping, and follows it in the alias fields that a user has
// added. An empty new name removes them all.
func moveMapping(fields map[string]object, from, to string) {
	moveField(fields, from, to)
	maps.DeleteFunc(fields, func(_ string, f object) bool {
		path, _ := f["path"].(string)
		if f["type"] != "alias" || path != from && !strings.HasPrefix(path, from+".") {
			return false
		}
		f["path"] = to + strings.TrimPrefix(path, from)
		return to == ""
	})
}
