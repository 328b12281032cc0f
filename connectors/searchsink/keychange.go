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

// maxRoutes bounds the keys in memory (I8).
const maxRoutes = 100_000

// watchKey reports a finding if the primary key of a database's table has changed. Later changes of a row
// then go to another document than the earlier ones. The finding ends when a task finds no index.
func (t *task) watchKey(ctx context.Context, to route, src *record.Table) error {
	note := t.keyNotes[to]
	if note != nil && note.checked == src {
		return nil
	}
	name, now := "key/"+to.topic+"/"+to.index, keyNote{Places: src.Key, checked: src}
	for _, at := range src.Key {
		now.Columns = append(now.Columns, src.Columns[at].Name)
	}
	first := note == nil
	if first {
		note = t.loadKey(ctx, name)
	}
	now.Changed = note.Changed || note.differs(&now)
	if now.Changed && first {
		missing, err := t.isMissing(ctx, to.index)
		if err != nil {
			return err
		}
		now.Changed = !missing
	}
	if now.Changed != note.Changed || !slices.Equal(now.Columns, note.Columns) || !slices.Equal(now.Places, note.Places) {
		t.saveKey(ctx, name, &now)
	}
	if len(t.keyNotes) >= maxRoutes {
		clear(t.keyNotes)
		t.notes = nil
	}
	if t.keyNotes[to] = &now; now.Changed {
		t.tc.SetFindings(name, connectors.Finding{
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
func (t *task) loadKey(ctx context.Context, name string) *keyNote {
	if t.notes == nil && t.tc.Notes != nil {
		var err error
		t.notes, err = t.tc.Notes.Load(ctx)
		t.checkNotes(err)
	}
	note := &keyNote{}
	if json.Unmarshal(t.notes[name], note) != nil {
		return &keyNote{}
	}
	return note
}

func (t *task) saveKey(ctx context.Context, name string, note *keyNote) {
	if t.tc.Notes == nil {
		return
	}
	value, err := json.Marshal(note)
	if err == nil {
		err = t.tc.Notes.Save(ctx, connectors.Note{Name: name, Value: value})
	}
	t.checkNotes(err)
}

// checkNotes continues without notes after an error of theirs: the Kafka user may have no access to them.
func (t *task) checkNotes(err error) {
	if err != nil {
		t.tc.Notes = nil
		t.tc.Logger.Warn("the sink will not notice a primary key that changes during a restart", "err", err)
	}
}

// isMissing reports whether an index does not exist.
func (t *task) isMissing(ctx context.Context, index string) (bool, error) {
	docs, err := t.get(ctx, []place{{index, "0"}}, false)
	if err != nil {
		return false, tables.OfTable(index, err)
	}
	return docs[0].Error != nil && docs[0].Error.Type == "index_not_found_exception", nil
}
