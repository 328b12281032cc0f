package searchsink

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// metaRebuild is the key in a mapping's _meta that has the id of the rebuild which filled the index.
const metaRebuild = "millrace_rebuild"

// rebuild copies an own index into a new one with x.fields, because no mapping can lose a field or
// change its type. One request then makes name an alias of the new index, and deletes the old one.
func (e *indexEditor) rebuild(ctx context.Context, x *index, name string, change func(source)) error {
	next := name + "__millrace1"
	if next == x.concrete[0] {
		next = name + "__millrace2"
	}
	err := e.prepareCopy(ctx, x, next, change)
	if err == nil {
		err = e.publishCopy(ctx, x, next, name)
	}
	if err == nil {
		return nil
	}
	if now, readErr := e.server.readIndex(ctx, name); readErr == nil && slices.Contains(now.concrete, next) {
		return connectors.Retriable(err) // the swap of an earlier attempt has arrived
	}
	return err
}

// prepareCopy fills the index next with the changed documents of x. It keeps the finished copy of
// an earlier attempt, whose swap may still be on its way and would publish a half-filled index.
func (e *indexEditor) prepareCopy(ctx context.Context, x *index, next string, change func(source)) error {
	id, err := e.rebuildID(ctx, x)
	if err != nil {
		return err
	}
	left, err := e.server.readIndex(ctx, next)
	if err != nil {
		return err
	}
	if id != "" && left.rebuildID == id { // change must still see the documents: it counts lost values
		return e.rewriter.edit(ctx, x, "", func(doc source) bool { change(doc); return false })
	}
	if err := e.discardCopy(ctx, left, x.concrete[0]); err != nil {
		return err
	}
	old, err := e.server.designOf(ctx, x.concrete[0])
	if err != nil {
		return err
	}
	if err := e.createLike(ctx, next, old, x.fields, nil, func() error {
		return e.rewriter.edit(ctx, x, next, func(doc source) bool { change(doc); return true })
	}); err != nil {
		return err
	}
	return e.markFinished(ctx, next, id)
}

// rebuildID returns an id that all attempts of one rebuild share, or "" outside a table event. The
// table gets no later change until its event is applied, so these attempts copy the same documents.
func (e *indexEditor) rebuildID(ctx context.Context, x *index) (string, error) {
	if e.event == nil {
		return "", nil
	}
	version, err := e.eventVersion(ctx)
	if err != nil {
		return "", err
	}
	text, err := json.Marshal([]any{version, x.concrete[0], x.fields})
	return fmt.Sprintf("%x", sha256.Sum256(text)), err
}

// markFinished stores the id of a rebuild in the index that it has filled.
func (e *indexEditor) markFinished(ctx context.Context, name, id string) error {
	d, err := e.server.designOf(ctx, name)
	if err != nil {
		return err
	}
	var meta map[string]json.RawMessage // the request replaces all of _meta
	if err := json.Unmarshal(d.Mappings["_meta"], &meta); err != nil {
		return fmt.Errorf("read _meta of index %s: %w", name, err)
	}
	meta[metaRebuild] = json.RawMessage(`"` + id + `"`)
	return e.server.request(ctx, http.MethodPut, pathOf(name)+"/_mapping", object{"_meta": meta}, nil)
}

// publishCopy deletes the index of x, and gives its aliases and name to the index next.
func (e *indexEditor) publishCopy(ctx context.Context, x *index, next, name string) error {
	old, err := e.server.designOf(ctx, x.concrete[0])
	if err != nil {
		return err
	}
	actions := []object{{"remove_index": object{"index": x.concrete[0]}}, {"add": object{"index": next, "alias": name}}}
	for alias, settings := range old.Aliases {
		add := object{"index": next, "alias": alias}
		for key, value := range settings {
			add[key] = value
		}
		if alias != x.name {
			actions = append(actions, object{"add": add})
		}
	}
	return e.server.request(ctx, http.MethodPost, "/_aliases", object{"actions": actions}, nil)
}

// discardCopy deletes the index that an interrupted rebuild has left, but only while the original
// exists. The last request of that rebuild may still wait in the server's queue, and makes the copy
// the only index.
func (e *indexEditor) discardCopy(ctx context.Context, left *index, original string) error {
	if len(left.concrete) == 0 {
		return nil
	}
	name, aliased := left.name, left.concrete[0]
	if aliased == name {
		// The server applies both actions or none, and refuses an alias for a missing index.
		actions := []object{{"remove_index": object{"index": name}}, {"add": object{"index": original, "alias": name}}}
		if err := e.server.request(ctx, http.MethodPost, "/_aliases", object{"actions": actions}, nil); err != nil {
			return connectors.Retriable(fmt.Errorf("delete the unfinished copy %s of index %s: %w", name, original, err))
		}
		aliased = original
	}
	actions := []object{{"remove": object{"index": aliased, "alias": name}}}
	return e.server.request(ctx, http.MethodPost, "/_aliases", object{"actions": actions}, nil)
}
