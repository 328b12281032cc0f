package searchsink

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// route is a topic, and an index that gets its rows.
type route struct{ topic, index string }

// keyNote is the stored key of a route. The ids of the documents consist of that key.
type keyNote struct {
	Columns []string `json:"columns"`
	Places  []int    `json:"places"`
	// Changed is true if the index may have documents with the ids of an earlier key.
	Changed bool `json:"changed"`

	checked *record.Table // the last table that was compared with the note
}

// keyWatch notices when the primary key of a table changes, also across a restart.
type keyWatch struct {
	tc     connectors.TaskContext
	server *server
	// current has the keys of the tables that the task has written, and stored those of earlier tasks.
	current map[route]*keyNote
	stored  map[string]json.RawMessage
}

// maxRoutes bounds the keys in memory (I8).
const maxRoutes = 100_000

// check reports a finding if the primary key of a database's table has changed. Later changes of a row
// then go to another document than the earlier ones. The finding ends when a task finds no index.
func (w *keyWatch) check(ctx context.Context, to route, src *record.Table) error {
	note := w.current[to]
	if note != nil && note.checked == src {
		return nil
	}
	name, now := "key/"+to.topic+"/"+to.index, keyNote{Places: src.Key, checked: src}
	for _, at := range src.Key {
		now.Columns = append(now.Columns, src.Columns[at].Name)
	}
	first := note == nil
	if first {
		note = w.loadKey(ctx, name)
	}
	now.Changed = note.Changed || note.differs(&now)
	if now.Changed && first {
		missing, err := w.isMissing(ctx, to.index)
		if err != nil {
			return err
		}
		now.Changed = !missing
	}
	if now.Changed != note.Changed || !slices.Equal(now.Columns, note.Columns) || !slices.Equal(now.Places, note.Places) {
		w.saveKey(ctx, name, &now)
	}
	if len(w.current) >= maxRoutes {
		clear(w.current)
		w.stored = nil
	}
	w.current[to] = &now
	if now.Changed {
		w.tc.SetFindings(name, connectors.Finding{
			Code: connectors.CodeStaleRows, Action: connectors.ActionReload, Table: src.Database + "." + src.Name,
			Message: fmt.Sprintf("The primary key of table %s.%s has changed to (%s), so index %s may keep outdated "+
				"documents with earlier ids.", src.Database, src.Name, strings.Join(now.Columns, ", "), to.index),
			Fix: "stop the connector, delete the index, and resume the connector",
		})
	}
	return ctx.Err()
}

// differs reports whether now gives rows other ids. A renamed key column does not.
func (n *keyNote) differs(now *keyNote) bool {
	if len(n.Columns) == 0 || slices.Equal(n.Columns, now.Columns) {
		return false
	}
	return !slices.Equal(n.Places, now.Places) || slices.ContainsFunc(now.checked.Columns, func(c record.Column) bool {
		return slices.Contains(n.Columns, c.Name) && !slices.Contains(now.Columns, c.Name)
	})
}

// loadKey returns a stored key, or an empty one.
func (w *keyWatch) loadKey(ctx context.Context, name string) *keyNote {
	if w.stored == nil && w.tc.Notes != nil {
		var err error
		w.stored, err = w.tc.Notes.Load(ctx)
		w.checkNotes(err)
	}
	note := &keyNote{}
	if json.Unmarshal(w.stored[name], note) != nil {
		return &keyNote{}
	}
	return note
}

func (w *keyWatch) saveKey(ctx context.Context, name string, note *keyNote) {
	if w.tc.Notes == nil {
		return
	}
	value, err := json.Marshal(note)
	if err == nil {
		err = w.tc.Notes.Save(ctx, connectors.Note{Name: name, Value: value})
	}
	w.checkNotes(err)
}

// checkNotes continues without notes after an error of theirs: the Kafka user may have no access to them.
func (w *keyWatch) checkNotes(err error) {
	if err != nil {
		w.tc.Notes = nil
		w.tc.Logger.Warn("the sink will not notice a primary key that changes during a restart", "err", err)
	}
}

// isMissing reports whether an index does not exist.
func (w *keyWatch) isMissing(ctx context.Context, index string) (bool, error) {
	docs, err := w.server.get(ctx, []place{{index, "0"}}, false)
	if err != nil {
		return false, tables.OfTable(index, err)
	}
	return docs[0].Error != nil && docs[0].Error.Type == "index_not_found_exception", nil
}
